"""Reads a change feed with psycopg2, confirms a transaction, and goes on after it on a new connection."""

import time

import psycopg2
from psycopg2.extras import LogicalReplicationConnection, StopReplication


def read_transaction():
    connection = psycopg2.connect("", connection_factory=LogicalReplicationConnection)
    cursor = connection.cursor()
    cursor.start_replication("feed", options={"proto_version": "1", "publication_names": "events"})

    def consume(message):
        kind = chr(message.payload[0])
        print(kind, message.payload[5:] if kind in "RIUD" else "")
        cursor.send_feedback(flush_lsn=message.data_start, force=True)
        if kind == "C":
            raise StopReplication

    try:
        cursor.consume_stream(consume)
    except StopReplication:
        time.sleep(0.5)
        connection.close()


def main():
    connection = psycopg2.connect("", connection_factory=LogicalReplicationConnection)
    sql = connection.cursor()
    sql.execute("CREATE TABLE events (id int PRIMARY KEY, what text); CREATE PUBLICATION events FOR TABLE events")
    sql.create_replication_slot("feed", output_plugin="pgoutput")
    sql.execute("INSERT INTO events VALUES (1, 'a'); UPDATE events SET id = 2")
    sql.execute("DELETE FROM events")
    for _ in range(2):
        read_transaction()
        while sql.execute("SELECT active FROM pg_replication_slots") or sql.fetchone()[0]:
            time.sleep(0.05)
    sql.drop_replication_slot("feed")


main()
