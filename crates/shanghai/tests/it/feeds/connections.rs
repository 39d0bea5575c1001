//! The client of subscriptions and of `migrate` gets the same connection strings as psql 18.

use super::*;
use pgstream::{Client, ConnInfo, Mode};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use testkit::pki::{AUTHORITY, CURRENT, PAST, PEER, Pki};
use testkit::{Major, Postgres};

const RULES: &str = "local all all trust
host all shanghai all trust
hostnossl all clear all trust
hostssl all secure all trust
hostssl all certified all cert
host all scram all scram-sha-256";

const TLS: Option<&str> = Some("TLSv1.3");
const CLEAR: Option<&str> = Some("");
const REFUSED: Option<&str> = None;

struct Source {
    postgres: Postgres,
    pki: Pki,
}

impl Source {
    /// Its certificate is of version 1, with only a common name, as PostgreSQL's manual makes it.
    fn start() -> Self {
        let source = Self { postgres: Postgres::start_at(Major::V18), pki: Pki::create() };
        let Self { postgres, pki } = &source;
        psql(
            &postgres.server(),
            "create user clear; create user secure; create user certified superuser; create user scram password 'p:w'",
        );
        pki.certify("root", "root", CURRENT, AUTHORITY);
        pki.certify("localhost", "root", CURRENT, "");
        pki.certify("certified", "root", CURRENT, "");
        pki.run("pkcs8 -topk8 -in certified.key -passout pass:hunter2 -out locked.key");
        postgres.install("pg_hba.conf", RULES);
        postgres.install("root.crt", &pki.read("root.crt"));
        source.present("localhost", "");
        source
    }

    fn present(&self, name: &str, intermediates: &str) {
        self.postgres.install("server.crt", &self.pki.read(&format!("{name}.crt {intermediates}")));
        self.postgres.install("server.key", &self.pki.read(&format!("{name}.key")));
        self.postgres.reload("ssl = on\nssl_ca_file = 'root.crt'");
    }

    /// `~/` stands for the directory of the certificates.
    fn url(&self, options: &str) -> String {
        format!("{} {}", self.postgres.server().url(), options.replace("~/", &self.pki.path("")))
    }

    #[track_caller]
    fn check(&self, options: &str, expected: Option<&str>) {
        self.compare(
            &self.url(options),
            "select version from pg_stat_ssl where pid = pg_backend_pid()",
            expected,
        );
    }

    #[track_caller]
    fn compare(&self, url: &str, sql: &str, expected: Option<&str>) {
        let mut psql = self.postgres.server().command_of(Major::V18, "psql");
        psql.env("HOME", self.pki.path("")).env_remove("PGSSLMODE");
        let theirs = output_of(psql.args(["-XAtwc", sql, url]));
        assert_eq!(theirs.as_deref().ok(), expected, "psql with {url}: {theirs:?}");
        let ours = answer(url, sql);
        assert_eq!(ours.as_deref().ok(), expected, "{url}: {ours:?}");
    }
}

#[tokio::main(flavor = "current_thread")]
async fn answer(url: &str, sql: &str) -> pgstream::Result<String> {
    let mut client = Client::connect(&url.parse()?, Mode::Sql, None).await?;
    Ok(client.row(sql).await?.text(0).to_owned())
}

#[test]
fn encryption_and_logins_follow_libpq() {
    let source = Source::start();
    let pki = &source.pki;
    pki.run("pkcs8 -topk8 -nocrypt -in certified.key -outform DER -out der.key");
    for (file, mode) in [("private", 0o600), ("public", 0o644)] {
        fs::write(
            pki.path(file),
            "\\*:*:*:*:no\n*:*:*:other:no\n127.0.0.1:*:shanghai:scram:p\\:w\n",
        )
        .unwrap();
        fs::set_permissions(pki.path(file), fs::Permissions::from_mode(mode)).unwrap();
    }
    for (options, expected) in [
        ("", TLS),
        ("sslmode=allow", CLEAR),
        ("sslmode=allow user=secure", TLS),
        ("sslmode=disable user=secure", REFUSED),
        ("user=clear", CLEAR),
        ("user=clear sslmode=require", REFUSED),
        ("user=clear requiressl=1", REFUSED),
        ("sslrootcert=~/ca.crt", CLEAR),
        ("sslrootcert=~/ca.crt sslmode=require", REFUSED),
        ("sslrootcert=system host=localhost", REFUSED),
        ("sslnegotiation=direct sslmode=require sslsni=0", TLS),
        ("sslnegotiation=direct", REFUSED),
        ("ssl_max_protocol_version=tlsv1.2", Some("TLSv1.2")),
        ("ssl_max_protocol_version=TLSv1.2 ssl_min_protocol_version=TLSv1.3", REFUSED),
        ("min_protocol_version=3.2", TLS),
        ("min_protocol_version=3.2 max_protocol_version=3.0", REFUSED),
        ("keepalives=1 keepalives_idle=5 keepalives_count=2 tcp_user_timeout=60000", TLS),
        ("keepalives=yes", REFUSED),
        ("client_encoding=LATIN1 sslcompression=0 krbsrvname=postgres gssdelegation=0", TLS),
        ("sslcertmode=require", REFUSED),
        ("require_auth=none", TLS),
        ("require_auth=scram-sha-256", REFUSED),
        ("require_auth=!none", REFUSED),
        ("require_auth=none,!md5", REFUSED),
        ("user=scram password=p:w require_auth=!md5,!password channel_binding=require", TLS),
        ("user=scram password=p:w require_auth=md5,none", REFUSED),
        ("user=scram passfile=~/private", TLS),
        ("user=scram passfile=~/private dbname=postgres", REFUSED),
        ("user=scram passfile=~/public", REFUSED),
    ] {
        source.check(options, expected);
    }
    for (key, expected) in [
        ("certified.key sslcertmode=require", TLS),
        ("certified.key sslcertmode=disable", REFUSED),
        ("der.key", TLS),
        ("localhost.key", REFUSED),
        ("locked.key sslpassword=hunter2", TLS),
        ("locked.key sslpassword=wrong", REFUSED),
    ] {
        source.check(&format!("user=certified sslcert=~/certified.crt sslkey=~/{key}"), expected);
    }
    assert!(answer(&source.url("sslcert=~/certified.crt"), "select").is_ok());
    let unverified = answer(&source.url("user=secure sslrootcert=~/ca.crt"), "select").unwrap_err();
    assert!(unverified.is_transient() && unverified.message.contains("unknown issuer"));
    // libpq would go on without the file.
    for options in ["sslrootcert=~/missing", "sslrootcert=~/root.crt sslcrl=~/missing"] {
        assert!(answer(&source.url(options), "select").unwrap_err().message.contains("missing"));
    }
}

#[test]
fn server_certificates_are_verified_as_by_libpq() {
    let source = Source::start();
    let pki = &source.pki;
    for (name, extensions, host, expected) in [
        ("localhost", "", "LocalHost", TLS),
        ("localhost", "", "127.0.0.1", REFUSED),
        ("localhost", "subjectAltName=IP:127.0.0.1", "localhost", TLS),
        ("localhost", "subjectAltName=IP:127.0.0.1", "127.0.0.1", TLS),
        ("localhost", "subjectAltName=IP:127.0.0.1", "''", REFUSED),
        ("localhost", "subjectAltName=DNS:db.invalid", "localhost", REFUSED),
        ("localhost", "subjectAltName=DNS:127.0.0.1", "127.0.0.1", TLS),
        ("localhost", "extendedKeyUsage=clientAuth", "localhost", REFUSED),
        ("127.0.0.1", "subjectAltName=DNS:db.invalid", "127.0.0.1", TLS),
        ("127.0.0.1", "subjectAltName=IP:127.0.0.2", "127.0.0.1", REFUSED),
        ("*.db.invalid", PEER, "a.db.invalid", TLS),
        ("*.db.invalid", PEER, "a.b.db.invalid", REFUSED),
        ("*.db.invalid", PEER, "db.invalid", REFUSED),
    ] {
        pki.certify(name, "root", CURRENT, extensions);
        source.present(name, "");
        source.check(
            &format!("sslmode=verify-full sslrootcert=~/root.crt hostaddr=127.0.0.1 host={host}"),
            expected,
        );
    }
    for (period, extensions, expected) in [
        (CURRENT, AUTHORITY, TLS),
        (CURRENT, PEER, TLS),
        (CURRENT, "", TLS),
        (PAST, AUTHORITY, REFUSED),
    ] {
        pki.certify("own", "own", period, extensions);
        source.present("own", "");
        source.check("sslmode=verify-ca sslrootcert=~/own.crt", expected);
        source.check("sslmode=verify-ca sslrootcert=~/root.crt", REFUSED);
    }

    pki.certify("middle", "root", CURRENT, AUTHORITY);
    pki.certify("localhost", "middle", CURRENT, "");
    source.present("localhost", "middle.crt");
    fs::create_dir(pki.path("lists")).unwrap();
    fs::write(pki.path("lists/middle.crl"), pki.revocation_list("middle", CURRENT, None)).unwrap();
    let verified = "sslmode=verify-ca sslrootcert=~/root.crt";
    source.check(&format!("{verified} sslcrl=~/lists/middle.crl"), REFUSED);
    for (period, revoked, expected) in
        [(CURRENT, None, TLS), (CURRENT, Some("middle"), REFUSED), (PAST, None, REFUSED)]
    {
        fs::write(pki.path("lists/root.crl"), pki.revocation_list("root", period, revoked))
            .unwrap();
        fs::write(pki.path("both"), pki.read("lists/root.crl lists/middle.crl")).unwrap();
        pki.run("rehash lists");
        source.check(&format!("{verified} sslcrl=~/both"), expected);
        source.check(&format!("{verified} sslcrldir=~/lists"), expected);
    }
}

#[test]
fn hosts_are_chosen_as_by_libpq() {
    let (source, mut standby) = (Source::start(), Postgres::start_at(Major::V15));
    psql(&standby.server(), "checkpoint");
    standby.install("standby.signal", "");
    standby.crash();
    psql(
        &source.postgres.server(),
        "alter database postgres set default_transaction_read_only = on",
    );
    let [primary, standby] = &[&source.postgres, &standby].map(|own| own.server().port.to_string());
    let url = |first: &str, second: &str, query: &str| {
        format!("postgres://shanghai@127.0.0.1:{first},localhost:{second}/shanghai?{query}")
    };
    for (first, second, query, expected) in [
        (standby, primary, "target_session_attrs=any", Some(standby)),
        (standby, primary, "target_session_attrs=primary", Some(primary)),
        (standby, primary, "target_session_attrs=read-write", Some(primary)),
        (standby, primary, "target_session_attrs=read-write&dbname=postgres", None),
        (primary, standby, "target_session_attrs=read-only", Some(standby)),
        (primary, standby, "target_session_attrs=standby", Some(standby)),
        (primary, standby, "target_session_attrs=prefer-standby", Some(standby)),
        (primary, primary, "target_session_attrs=prefer-standby", Some(primary)),
        (primary, primary, "target_session_attrs=standby", None),
        (standby, standby, "max_protocol_version=latest", Some(standby)),
        (standby, standby, "min_protocol_version=3.2", None),
        (standby, standby, "ssl=true", None),
        (primary, standby, "ssl=true&%68ostaddr=127.0.0.1,", Some(primary)),
        (primary, standby, "hostaddr=127.0.0.1", None),
        (primary, standby, "application_name=a%00b", None),
    ] {
        source.compare(&url(first, second, query), "show port", expected.map(String::as_str));
    }
    let shuffled = url(primary, standby, "load_balance_hosts=random");
    assert!((0..64).any(|_| answer(&shuffled, "show port").unwrap() == *standby));

    let data = source.postgres.data_dir();
    let owner = output_of(std::process::Command::new("stat").arg("-c%U").arg(&data)).unwrap();
    let socket = format!("host={} sslmode=require", data.parent().unwrap().display());
    source.check(&format!("{socket} requirepeer={owner}"), CLEAR);
    source.check(&format!("{socket} requirepeer=stranger"), REFUSED);
}

#[test]
fn every_keyword_of_libpq_is_accepted_or_refused_by_name() {
    let script = "import ctypes, sys
parse = ctypes.CDLL(sys.argv[1]).PQconninfoParse
parse.restype = ctypes.POINTER(ctypes.c_char_p * 7)
for option in parse(b'', None):
    if not option[0]: break
    print(option[0].decode())";
    let library = format!("{}/../lib/libpq.so.5", Major::V18.bin_dir());
    let keywords =
        output_of(std::process::Command::new("python3").args(["-c", script, &library])).unwrap();
    assert!(keywords.lines().count() >= 50);
    for keyword in keywords.lines() {
        let error = format!("{keyword}=1").parse::<ConnInfo>().err();
        assert!(error.is_none_or(|error| error.message.contains(keyword)), "{keyword}");
    }
}

#[test]
fn only_a_superuser_names_files_and_only_the_author_sees_secrets() {
    let node = crate::node();
    let admin = node.server();
    psql(&admin, "alter system set privileges = enforced");
    psql(
        &admin,
        "create user ann in role pg_create_subscription; grant create on database shanghai to ann; create user boss superuser",
    );
    let [ann, boss] = ["ann", "boss"].map(|user| Server { user: user.into(), ..admin.clone() });
    psql(
        &ann,
        "create subscription s connection 'password=a sslrootcert=system' publication p with (connect = false)",
    );
    let alter = |options: &str| format!("alter subscription s connection '{options}'");
    for keyword in ["passfile", "sslcert", "sslcrl", "sslcrldir", "sslkey"] {
        refused(&ann, &alter(&format!("password=a {keyword}=system")), "42501");
    }
    for option in ["service=a", "sslkeylogfile=a", "scram_client_key=a", "gssencmode=require"] {
        refused(&admin, &alter(option), "0A000");
    }
    psql(&admin, &alter("dbname=a sslpassword=hunter2"));
    assert_eq!(ask(&boss, "select subconninfo from pg_subscription").unwrap(), "dbname='a'");
}

#[test]
fn migrate_and_its_subscription_use_the_options() {
    let (source, node) = (Source::start(), crate::node());
    psql(&source.postgres.server(), "create table t as select 1 a");
    let from = source.url(
        "host=localhost hostaddr=127.0.0.1 sslmode=verify-full sslrootcert=~/root.crt user=certified sslcert=~/certified.crt \
         sslkey=~/locked.key sslpassword=hunter2 target_session_attrs=read-write client_encoding=LATIN1 keepalives=1",
    );
    let to = format!("{} target_session_attrs=read-write", node.server().url());
    let mut migrate = node.server().command_of(Major::V18, binary().to_str().unwrap());
    migrate.args(["migrate", "--from", &from, "--to", &to]);
    output_of(&mut migrate).unwrap();
    assert_eq!(ask(&node.server(), "table t").unwrap(), "1");

    // This is how an interrupted cut-over leaves the source.
    psql(&source.postgres.server(), "do $$ begin execute (select format('comment on publication %I is %L', pubname,
             replace(obj_description(oid, 'pg_publication'), 'Following', 'Paused')) from pg_publication); end $$;
         alter database shanghai set default_transaction_read_only = on");
    let report = output_of(migrate.arg("--cut-over")).unwrap();
    assert!(report.contains("was interrupted") && report.contains("Writes paused"), "{report}");
}
