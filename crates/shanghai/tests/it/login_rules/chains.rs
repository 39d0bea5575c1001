//! The same client certificates before `login_authorities` and PostgreSQL's `ssl_ca_file`.

use super::*;
use testkit::Postgres;
use testkit::pki::{AUTHORITY, CURRENT, FUTURE, PAST, PEER};

struct Servers {
    node: NodeProcess,
    postgres: Postgres,
    pki: Pki,
}

impl Servers {
    fn start() -> Self {
        let (node, postgres, pki) = (crate::node(), Postgres::start_at(Major::V18), Pki::create());
        psql(&node.server(), "CREATE USER ann");
        psql(&postgres.server(), "CREATE USER ann");
        postgres.install("pg_hba.conf", "host all shanghai all trust\nhostssl all ann all cert");
        postgres.install("server.crt", &pki.read("ca.crt"));
        postgres.install("server.key", &pki.read("ca.key"));
        psql(
            &node.server(),
            &format!("ALTER SYSTEM SET login_authorities = '{}'", pki.read("ca.crt")),
        );
        set_rules(&node, "hostssl all ann all cert");
        Self { node, postgres, pki }
    }

    /// Whether Shanghai and PostgreSQL admit `ann.crt`, followed by the files `sent`.
    fn admit(&self, listed: &str, lists: &str, sent: &str) -> [bool; 2] {
        let pem = format!("{}{lists}", self.pki.read(listed));
        psql(&self.node.server(), &format!("ALTER SYSTEM SET login_authorities = '{pem}'"));
        self.postgres.install("listed", &pem);
        let lists = if lists.is_empty() { "" } else { "listed" };
        self.postgres.reload(&format!("ssl = on\nssl_ca_file = listed\nssl_crl_file = '{lists}'"));
        let (chain, key) = (self.pki.path("chain"), self.pki.path("ann.key"));
        fs::write(&chain, self.pki.read(&format!("ann.crt {sent}"))).unwrap();
        let options = format!("user=ann sslmode=require sslcert={chain} sslkey={key}");
        [self.node.server(), self.postgres.server()].map(|server| {
            output_of(server.command_of(Major::V18, "psql").args(["-Xwc", "SELECT", &options]))
                .is_ok()
        })
    }
}

#[test]
fn every_certificate_of_a_chain_is_checked() {
    let servers = Servers::start();
    let pki = &servers.pki;
    let ca = |more: &str| format!("{AUTHORITY}{more}");
    let limit = |names: &str| ca(&format!("\nnameConstraints=critical,{names}"));
    let named = "subjectAltName=DNS:ann.corp.invalid,IP:127.0.0.1,email:ann@corp.invalid";
    // Each case changes one certificate of the chain ann, middle, root.
    let cases: &[(&str, _, &str, bool)] = &[
        ("ann", CURRENT, PEER, true),
        ("ann", CURRENT, "", true),
        ("ann", CURRENT, AUTHORITY, true),
        ("ann", PAST, "", false),
        ("ann", CURRENT, "extendedKeyUsage=serverAuth", false),
        ("ann", CURRENT, "keyUsage=keyEncipherment", false),
        ("ann", CURRENT, "nsCertType=server", false),
        ("ann", CURRENT, "1.2.3.4=critical,ASN1:NULL", false),
        ("middle", PAST, AUTHORITY, false),
        ("middle", CURRENT, PEER, false),
        ("middle", CURRENT, "", false),
        ("middle", CURRENT, "keyUsage=keyCertSign", false),
        ("middle", CURRENT, &ca(",pathlen:0"), true),
        ("middle", CURRENT, &ca("\nkeyUsage=digitalSignature"), false),
        (
            "middle",
            CURRENT,
            &limit("permitted;DNS:corp.invalid,permitted;IP:127.0.0.0/255.0.0.0"),
            true,
        ),
        ("middle", CURRENT, &limit("permitted;DNS:orp.invalid"), false),
        ("middle", CURRENT, &limit("permitted;dirName:name\n[name]\nCN=ANN"), true),
        ("middle", CURRENT, &limit("permitted;dirName:name\n[name]\nCN=bob"), false),
        ("root", CURRENT, &limit("excluded;IP:127.0.0.0/255.0.0.0"), false),
        ("root", CURRENT, &limit("excluded;email:corp.invalid"), false),
        ("root", PAST, AUTHORITY, false),
        ("root", FUTURE, AUTHORITY, false),
        ("root", CURRENT, PEER, false),
        ("root", CURRENT, "", true),
        ("root", CURRENT, "subjectKeyIdentifier=hash", false),
        ("root", CURRENT, &ca(",pathlen:0"), false),
        ("root", CURRENT, &ca("\nextendedKeyUsage=serverAuth"), false),
    ];
    for case @ &(changed, period, extensions, is_admitted) in cases {
        for (name, issuer, usual) in
            [("root", "root", AUTHORITY), ("middle", "root", AUTHORITY), ("ann", "middle", named)]
        {
            match name == changed {
                true => pki.certify(name, issuer, period, extensions),
                false => pki.certify(name, issuer, CURRENT, usual),
            }
        }
        assert_eq!(servers.admit("root.crt", "", "middle.crt"), [is_admitted; 2], "{case:?}");
        assert_eq!(servers.admit("middle.crt root.crt", "", ""), [is_admitted; 2], "{case:?}");
    }
}

#[test]
fn a_chain_must_be_signed_by_a_listed_key() {
    let (servers, other) = (Servers::start(), Pki::create());
    let pki = &servers.pki;
    other.certify("root", "root", CURRENT, AUTHORITY);
    pki.certify("root", "root", PAST, AUTHORITY);
    fs::write(pki.path("namesake"), other.read("root.crt")).unwrap();
    fs::write(pki.path("expired"), pki.read("root.crt")).unwrap();
    pki.certify("root", "root", CURRENT, AUTHORITY);
    pki.certify("ann", "root", CURRENT, "");
    for listed in ["namesake", "expired", "ca.crt", "ann.crt"] {
        assert_eq!(servers.admit(listed, "", "root.crt"), [false; 2], "{listed}");
    }
    assert_eq!(servers.admit("expired root.crt", "", ""), [true; 2]);
    let oversized = format!("extendedKeyUsage=clientAuth{}", ",1.2.3.4".repeat(200));
    pki.certify("ann", "root", CURRENT, &oversized);
    assert_eq!(servers.admit("root.crt", "", ""), [false, true]);
    pki.certify("ann", "ann", CURRENT, PEER);
    assert_eq!(servers.admit("ann.crt", "", ""), [true; 2]);
    assert_eq!(servers.admit("root.crt", "", ""), [false; 2]);
}

#[test]
fn revocation_lists_cover_authorities_and_expire() {
    let (servers, other) = (Servers::start(), Pki::create());
    let pki = &servers.pki;
    pki.certify("root", "root", CURRENT, AUTHORITY);
    pki.certify("middle", "root", CURRENT, AUTHORITY);
    pki.certify("ann", "middle", CURRENT, PEER);
    other.certify("middle", "middle", CURRENT, AUTHORITY);
    let list = |issuer, period, revoked| pki.revocation_list(issuer, period, revoked);
    let (root, middle) = (list("root", CURRENT, None), list("middle", CURRENT, None));
    let without_middle = list("root", CURRENT, Some("middle"));
    for (case, lists, is_admitted) in [
        ("empty", root.clone() + &middle, true),
        ("replaced", list("middle", PAST, None) + &root + &middle, true),
        ("client", list("middle", CURRENT, Some("ann")) + &root, false),
        ("middle", without_middle.clone() + &middle, false),
        ("expired below", list("middle", PAST, None) + &root, false),
        ("expired above", list("root", PAST, None) + &middle, false),
        ("early", list("middle", FUTURE, None) + &root, false),
        ("foreign", other.revocation_list("middle", CURRENT, None) + &root, false),
    ] {
        assert_eq!(servers.admit("root.crt", &lists, "middle.crt"), [is_admitted; 2], "{case}");
        assert_eq!(servers.admit("root.crt middle.crt", &lists, ""), [is_admitted; 2], "{case}");
    }
    assert_eq!(servers.admit("middle.crt", &without_middle, ""), [false; 2]);
    // PostgreSQL's answer depends on its version of OpenSSL.
    assert!(!servers.admit("root.crt", &list("root", CURRENT, Some("root")), "middle.crt")[0]);
    // Shanghai needs neither the root of a listed authority, nor a list from each authority.
    assert_eq!(servers.admit("middle.crt", "", ""), [true, false]);
    assert_eq!(servers.admit("root.crt", &middle, "middle.crt"), [true, false]);
}
