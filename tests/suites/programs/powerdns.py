"""PowerDNS, a name server: zones are edited by its command and its API, and are queried, signed and transferred."""

from pathlib import Path
from typing import Any

import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import dns.update
import dns.zone
from program import DATABASE, HOST, PASSWORD, PORT, USER, expect, http, run, sql, start

DEBIAN = ["pdns-server", "pdns-backend-pgsql"]
PIP = ["dnspython==2.8.0"]

DNS_PORT = 5300
PDNSUTIL = "pdnsutil --config-dir=."
# Without caches, every answer comes from the database.
SETTINGS = f"""
launch=gpgsql
gpgsql-host={HOST}
gpgsql-port={PORT}
gpgsql-user={USER}
gpgsql-password={PASSWORD}
gpgsql-dbname={DATABASE}
gpgsql-dnssec=yes
local-address=127.0.0.1
local-port={DNS_PORT}
socket-dir=.
security-poll-suffix=
webserver=yes
api=yes
api-key=test-key
dnsupdate=yes
cache-ttl=0
query-cache-ttl=0
negquery-cache-ttl=0
zone-cache-refresh-interval=0
zone-metadata-cache-ttl=0
dnssec-key-cache-ttl=0
"""
ZONE = """
$ORIGIN shop.test.
$TTL 60
@ SOA ns admin 1 3600 600 86400 60
@ NS ns
@ MX 10 mail
ns A 192.0.2.1
mail A 192.0.2.2
www CNAME mail
*.users A 192.0.2.3
"""


def api(method: str, path: str, body: object = None) -> Any:
    return http(method, f"http://127.0.0.1:8081/api/v1/servers/localhost/{path}", body, {"X-API-Key": "test-key"})


def send(message: dns.message.Message) -> dns.message.Message:
    return dns.query.tcp(message, "127.0.0.1", timeout=60, port=DNS_PORT)


def resolve(name: str, kind: str = "A") -> list[str]:
    return [str(record) for records in send(dns.message.make_query(name, kind)).answer for record in records]


def test_load_zone() -> None:
    sql(Path("/usr/share/pdns-backend-pgsql/schema/schema.pgsql.sql").read_text())
    Path("pdns.conf").write_text(SETTINGS)
    Path("shop.zone").write_text(ZONE + "".join(f"host{n} A 198.51.100.{n}\n" for n in range(100)))
    run(f"{PDNSUTIL} load-zone shop.test shop.zone")
    assert "0 errors" in run(f"{PDNSUTIL} check-zone shop.test")
    expect(run(f"{PDNSUTIL} list-all-zones").split(), ["shop.test"])


def test_queries() -> None:
    start("pdns_server --config-dir=.", "http://127.0.0.1:8081/")
    expect(resolve("WWW.shop.test"), ["mail.shop.test.", "192.0.2.2"])
    expect(resolve("shop.test", "MX"), ["10 mail.shop.test."])
    expect(resolve("ada.users.shop.test"), ["192.0.2.3"])
    expect(send(dns.message.make_query("absent.shop.test", "A")).rcode(), dns.rcode.NXDOMAIN)


def test_edits_are_served_at_once() -> None:
    for n in range(5):
        change = {"name": "cart.shop.test.", "type": "A", "ttl": 60, "changetype": "REPLACE"}
        change |= {"records": [{"content": f"203.0.113.{n}"}], "comments": [{"content": f"Move {n}", "account": "ada"}]}
        api("PATCH", "zones/shop.test.", {"rrsets": [change]})
        expect(resolve("cart.shop.test"), [f"203.0.113.{n}"])
    expect([each["content"] for each in api("GET", "search-data?q=*move*")], ["Move 4"])
    expect(len(api("GET", "search-data?q=host1?.*")), 10)


def test_dynamic_update() -> None:
    update = dns.update.UpdateMessage("shop.test")
    update.absent("till")
    update.add("till", 60, "TXT", "open")
    expect([send(update).rcode() for _ in range(2)], [dns.rcode.NOERROR, dns.rcode.YXDOMAIN])
    expect(resolve("till.shop.test", "TXT"), ['"open"'])


def test_signed_denial_names_the_neighbours() -> None:
    run(f"{PDNSUTIL} secure-zone shop.test")
    run(f"{PDNSUTIL} rectify-zone shop.test")
    denial = send(dns.message.make_query("host10a.shop.test", "A", want_dnssec=True))
    gaps = {str(records.name): str(records[0].next) for records in denial.authority if records.rdtype == dns.rdatatype.NSEC}
    expect(gaps, {"shop.test.": "cart.shop.test.", "host10.shop.test.": "host11.shop.test."})


def test_transfer() -> None:
    zone = dns.zone.from_xfr(dns.query.xfr("127.0.0.1", "shop.test", port=DNS_PORT, timeout=60))
    expect([len(list(zone.iterate_rdatas(kind))) for kind in ("A", "NSEC", "DNSKEY")], [104, 107, 1])


def test_delete_zone() -> None:
    api("DELETE", "zones/shop.test.")
    expect(send(dns.message.make_query("www.shop.test", "A")).rcode(), dns.rcode.REFUSED)
    expect(sql("SELECT count(*) FROM records"), ["0"])
