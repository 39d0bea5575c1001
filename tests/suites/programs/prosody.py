"""Prosody, an XMPP server: keeps accounts, rosters, offline messages and a message archive across a restart."""

import base64
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from xml.etree.ElementTree import Element, XMLPullParser

from program import (
    DATABASE,
    HOST,
    PASSWORD,
    PORT,
    USER,
    eventually,
    expect,
    run,
    sql,
    start,
    stop,
)

DEBIAN = ["prosody", "lua-dbi-postgresql"]

CONFIG = "--config /tmp/work/prosody.cfg.lua"
SETTINGS = f"""
run_as_root = true
data_path = "/tmp/work"
certificates = "/tmp/work"
log = {{ info = "*console" }}
interfaces = {{ "127.0.0.1" }}
modules_enabled = {{ "roster", "saslauth", "ping", "mam" }}
modules_disabled = {{ "s2s" }}
c2s_require_encryption = false
allow_unencrypted_plain_auth = true
authentication = "internal_hashed"
storage = "sql"
sql = {{
    driver = "PostgreSQL", host = "{HOST}", port = {PORT}, database = "{DATABASE}",
    username = "{USER}", password = [[{PASSWORD}]]
}}
VirtualHost "localhost"
"""
TEXTS = [f"tea {n} ☕" for n in range(12)]
servers: list[subprocess.Popen[bytes]] = []


class Client:
    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection

    def open_stream(self) -> None:
        self.parser = XMLPullParser()
        namespaces = "xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams'"
        self.exchange(f"<stream:stream to='localhost' version='1.0' {namespaces}>", "features")

    def exchange(self, request: str, *last: str) -> list[Element]:
        """Every element that the server completes, up to one with a name in `last`."""
        self.connection.sendall(request.encode())
        elements = []
        while True:
            for _, element in self.parser.read_events():
                elements.append(element)
                if element.tag.partition("}")[2] in last and element.get("type") != "set":
                    return elements
            data = self.connection.recv(1 << 16)
            assert data, "the server closed the stream"
            self.parser.feed(data)

    def ask(self, kind: str, query: str, before: str = "") -> list[Element]:
        elements = self.exchange(f"{before}<iq type='{kind}' id='1'>{query}</iq>", "iq")
        expect(elements[-1].get("type"), "result")
        return elements

    def send(self, stanzas: str) -> list[Element]:
        """The answer to a ping shows that the server has handled the stanzas before it."""
        return self.ask("get", "<ping xmlns='urn:xmpp:ping'/>", stanzas)

    def archive(self, page: str, partner: str = "ada") -> list[Element]:
        fields = {"FORM_TYPE": "urn:xmpp:mam:2", "with": f"{partner}@localhost"}
        values = "".join(f"<field var='{name}'><value>{value}</value></field>" for name, value in fields.items())
        form = f"<x xmlns='jabber:x:data' type='submit'>{values}</x>"
        paging = f"<set xmlns='http://jabber.org/protocol/rsm'>{page}</set>"
        return self.ask("set", f"<query xmlns='urn:xmpp:mam:2'>{form}{paging}</query>")


@contextmanager
def signed_in(user: str) -> Iterator[Client]:
    with socket.create_connection(("127.0.0.1", 5222), timeout=60) as connection:
        client, login = Client(connection), base64.b64encode(f"\0{user}\0test-password".encode()).decode()
        client.open_stream()
        request = f"<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>{login}</auth>"
        expect(len(named("success", client.exchange(request, "success", "failure"))), 1)
        client.open_stream()
        client.ask("set", "<bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'/>")
        yield client
        client.exchange("</stream:stream>", "stream")


def named(name: str, elements: list[Element]) -> list[Element]:
    return [element for element in elements if element.tag.endswith(f"}}{name}")]


def texts(name: str, elements: list[Element]) -> list[str | None]:
    return [element.text for element in named(name, elements)]


def start_server() -> None:
    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", 5222)) == 0

    servers.append(start(f"prosody {CONFIG} -F"))
    eventually(listens, "the server")


def test_register() -> None:
    Path("prosody.cfg.lua").write_text(SETTINGS)
    for user in ("ada", "bob", "eve"):
        run(f"prosodyctl {CONFIG} register {user} localhost test-password")
    expect(sql("""SELECT DISTINCT "user" FROM prosody WHERE store = 'accounts' ORDER BY 1"""), ["ada", "bob", "eve"])


def test_send_to_an_absent_user() -> None:
    start_server()
    with signed_in("ada") as ada:
        for user, group in (("bob", "Friends"), ("eve", "Work"), ("bob", "Family")):
            ada.ask("set", f"<query xmlns='jabber:iq:roster'><item jid='{user}@localhost'><group>{group}</group></item></query>")
        messages = "".join(f"<message to='bob@localhost' type='chat'><body>{text}</body></message>" for text in TEXTS)
        expect(named("error", ada.send(messages)), [])


def test_roster_after_restart() -> None:
    stop(servers.pop())
    start_server()
    with signed_in("ada") as ada:
        items = named("item", ada.ask("get", "<query xmlns='jabber:iq:roster'/>"))
    expect({item.get("jid"): item[0].text for item in items}, {"bob@localhost": "Family", "eve@localhost": "Work"})


def test_offline_messages_arrive_once_and_in_order() -> None:
    for expected in (TEXTS, []):
        with signed_in("bob") as bob:
            expect(texts("body", bob.send("<presence/>")), expected)


def test_archive_in_pages() -> None:
    with signed_in("bob") as bob:
        first = bob.archive("<max>5</max>")
        expect((texts("body", first), texts("count", first)), (TEXTS[:5], ["12"]))
        expect(texts("body", bob.archive(f"<max>5</max><after>{texts('last', first)[0]}</after>")), TEXTS[5:10])
        expect(texts("body", bob.archive("<max>3</max><before/>")), TEXTS[-3:])
        expect(texts("body", bob.archive("<max>5</max>", "eve")), [])


def test_delete_user() -> None:
    stop(servers.pop())
    run(f"prosodyctl {CONFIG} deluser bob@localhost")
    expect(sql('SELECT "user", count(*) FROM prosodyarchive GROUP BY 1'), ["ada|12"])
