"""pgmq, a message queue that is written in SQL: installed without an extension, and used through its Python client."""

from concurrent.futures import ThreadPoolExecutor
from threading import Event

import psycopg
from pgmq import PGMQueue
from program import DATABASE, HOST, PASSWORD, PORT, PREFIX, USER, expect, sql, url

PIP = ["pgmq==1.1.4", "psycopg[binary,pool]==3.3.11"]


def client() -> PGMQueue:
    return PGMQueue(host=HOST, port=PORT, database=DATABASE, username=USER, password=PASSWORD, init_extension=False)


def test_install() -> None:
    sql(next(PREFIX.glob("python/lib/*/site-packages/pgmq/sql/pgmq.sql")).read_text())
    for name in ("orders", "work", "groups"):
        client().create_queue(name)
    client().create_queue("scratch", unlogged=True)
    expect(sorted(queue.queue_name for queue in client().list_queues()), ["groups", "orders", "scratch", "work"])


def test_messages_of_several_connections_arrive_in_order() -> None:
    clients = [client() for _ in range(3)]
    ids = [clients[n % 3].send("orders", {"n": n}) for n in range(60)]
    ids += clients[1].send_batch("orders", [{"n": n} for n in range(60, 90)])
    expect([clients[n % 3].read("orders", vt=600).message["n"] for n in range(90)], list(range(90)))
    expect(ids, sorted(ids))
    expect(clients[0].read("orders"), None)
    expect(sorted(clients[1].archive_batch("orders", ids[:50])), ids[:50])
    expect(sorted(clients[2].delete_batch("orders", ids[50:89])), ids[50:89])
    clients[0].set_vt("orders", ids[89], 0)
    again = clients[1].read("orders")
    expect((again.message, again.read_ct), ({"n": 89}, 2))
    expect(sql("SELECT count(*) FROM pgmq.a_orders"), ["50"])


def test_metrics() -> None:
    metrics = client().metrics("orders")
    expect((metrics.queue_length, metrics.total_messages), (1, 90))


def test_each_message_goes_to_one_consumer() -> None:
    sent = Event()

    def consume(queue: PGMQueue) -> list[int]:
        seen = []
        while True:
            last = sent.is_set()
            batch = queue.read_with_poll("work", vt=600, qty=5, max_poll_seconds=1)
            if last and not batch:
                return seen
            seen += [message.message["n"] for message in batch if queue.delete("work", message.msg_id)]

    with ThreadPoolExecutor() as threads:
        results = threads.map(consume, [client() for _ in range(3)])
        try:
            producer = client()
            for n in range(200):
                producer.send("work", {"n": n})
        finally:
            sent.set()
        expect(sorted(n for seen in results for n in seen), list(range(200)))


def test_groups_are_read_in_order() -> None:
    for n in range(6):
        sql(f"""SELECT pgmq.send('groups', '{n}'::jsonb, '{{"x-pgmq-group": "{n % 2}"}}'::jsonb)""")
    expect(sql("SELECT message FROM pgmq.read_grouped('groups', 600, 3)"), ["0", "2", "4"])
    expect(sql("SELECT message FROM pgmq.read_grouped_rr('groups', 600, 6)"), ["1", "3", "5"])


def test_listener_is_told_of_a_message() -> None:
    sql("SELECT pgmq.enable_notify_insert('scratch')")
    with psycopg.connect(url(), autocommit=True) as listener:
        listener.execute('LISTEN "pgmq.q_scratch.INSERT"')
        client().send("scratch", {"n": 1})
        expect(len(list(listener.notifies(timeout=30, stop_after=1))), 1)
    expect(client().pop("scratch").message, {"n": 1})


def test_purge_and_drop() -> None:
    expect(client().purge("groups"), 6)
    expect(client().drop_queue("groups"), True)
    expect(len(client().list_queues()), 3)
