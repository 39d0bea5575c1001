use super::*;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde_json::Value;
use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::time::{Duration, UNIX_EPOCH};
use testkit::http::Message;

/// It signs with the keys of a [`Pki`], through openssl.
struct Issuer {
    pki: Pki,
    url: String,
}

impl Issuer {
    fn start() -> Self {
        let (pki, listener) = (Pki::create(), TcpListener::bind("127.0.0.1:0").unwrap());
        let (url, keys) = (format!("http://{}", listener.local_addr().unwrap()), pki.path("keys"));
        let discovery = json!({ "issuer": url, "jwks_uri": format!("{url}/keys") });
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let is_discovery = Message::read(&mut BufReader::new(&stream))
                    .unwrap()
                    .first_line
                    .contains("/.well-known/openid-configuration");
                let body = if is_discovery {
                    discovery.to_string()
                } else {
                    fs::read_to_string(&keys).unwrap()
                };
                write!(stream, "HTTP/1.0 200 OK\r\n\r\n{body}").unwrap();
            }
        });
        ["old", "new"].into_iter().for_each(|key| pki.issue(key));
        Self { pki, url }
    }

    fn publish(&self, key: &str) {
        let modulus = hex::decode(
            self.pki
                .run(&format!("rsa -in {key}.key -noout -modulus"))
                .trim_start_matches("Modulus="),
        )
        .unwrap();
        let shared = json!({ "kty": "oct", "kid": "shared", "k": BASE64.encode("public") });
        let mut keys = vec![json!({ "kty": "unknown" }), shared];
        for mut own in [
            json!({ "kid": key }),
            json!({ "kid": "restricted", "alg": "RS256", "key_ops": ["verify"], "use": "sig" }),
            json!({ "kid": "other algorithm", "alg": "PS256" }),
            json!({ "kid": "other operation", "key_ops": ["encrypt"] }),
            json!({ "kid": "other use", "use": "tls" }),
        ] {
            (own["kty"], own["e"]) = (json!("RSA"), json!("AQAB"));
            own["n"] = json!(BASE64.encode(&modulus));
            keys.push(own);
        }
        fs::write(self.pki.path("keys"), json!({ "keys": keys }).to_string()).unwrap();
    }

    /// `changes` replace Ann's claims, and a null removes one. `signer` has the options of `openssl dgst`.
    fn token(&self, alg: &str, kid: &str, signer: &str, changes: Value) -> String {
        let mut claims = json!({ "iss": self.url, "aud": ["db"], "sub": "ann@corp", "scope": "openid sql", "exp": now() + 600 });
        let fields = claims.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        let signed = [json!({ "alg": alg, "kid": kid }), claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        fs::write(self.pki.path("signed"), &signed).unwrap();
        self.pki.run(&format!("dgst -sha256 -binary {signer} -out signature signed"));
        format!("{signed}.{}", BASE64.encode(fs::read(self.pki.path("signature")).unwrap()))
    }
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

#[test]
fn the_discovery_document_must_name_the_rules_issuer() {
    let (node, issuer) = (crate::node(), Issuer::start());
    issuer.publish("old");
    psql(&node.server(), "CREATE USER ann");
    for (path, is_admitted) in [("", true), ("/tenant", false)] {
        let url = format!("{}{path}", issuer.url);
        set_rules(&node, &format!("host all all all oauth issuer={url} audience=db scope=sql"));
        let token =
            issuer.token("RS256", "old", "-sign old.key", json!({ "iss": url, "sub": "ann" }));
        assert_eq!(cookie(&node, "ann", &token).is_some(), is_admitted, "{url}");
    }
}

#[test]
fn only_the_issuers_current_tokens_log_in() {
    let (node, issuer) = (crate::node(), Issuer::start());
    let headers =
        output_of(Command::new(format!("{}/pg_config", Major::V18.bin_dir())).arg("--includedir"))
            .unwrap();
    let hook = issuer.pki.path("hook.so");
    output_of(
        Command::new("cc")
            .args(["-shared", "-fPIC", "-Wall", "-Werror", "-I", &headers, "-o", &hook])
            .arg(crate::file("tests/clients/bearer_token.c")),
    )
    .unwrap();
    let present = |token: &str| {
        let mut psql = client(
            &node,
            &format!("user=ann oauth_issuer={} oauth_client_id=psql", issuer.url),
            "SELECT system_user",
        );
        // The first lets libpq accept an issuer without TLS.
        output_of(psql.envs([
            ("PGOAUTHDEBUG", "UNSAFE"),
            ("LD_PRELOAD", &hook),
            ("BEARER_TOKEN", token),
        ]))
    };
    issuer.publish("old");
    psql(&node.server(), "CREATE USER ann PASSWORD 'stored'");
    psql(&node.server(), r"ALTER SYSTEM SET login_maps = 'corp /^(.*)@corp$ \1'");
    set_rules(
        &node,
        &format!("host all all all oauth issuer={} audience=db scope=sql map=corp", issuer.url),
    );

    let with = |changes| issuer.token("RS256", "old", "-sign old.key", changes);
    let valid = with(json!({}));
    assert_eq!(present(&valid), Ok("oauth:ann@corp".to_owned()), "{}", node.log_tail());
    let named = |id| issuer.token("RS256", id, "-sign old.key", json!({}));
    present(&named("restricted")).unwrap();
    present(&with(json!({ "exp": now() as f64 + 600.5, "nbf": 0.5, "aud": "db" }))).unwrap();
    for token in [
        with(json!({ "exp": now() - 60 })),
        with(json!({ "exp": null })),
        with(json!({ "exp": now() as f64 - 60.5 })),
        with(json!({ "exp": (now() + 600).to_string() })),
        with(json!({ "nbf": now() as f64 + 600.5 })),
        with(json!({ "nbf": "soon" })),
        with(json!({ "iss": [issuer.url] })),
        named("other algorithm"),
        named("other operation"),
        named("other use"),
        with(json!({ "nbf": now() + 600 })),
        with(json!({ "iss": "https://other.invalid" })),
        with(json!({ "aud": "mail" })),
        with(json!({ "aud": null })),
        with(json!({ "scope": "nosql" })),
        with(json!({ "sub": "bob@corp" })),
        issuer.token("RS256", "old", "-sign new.key", json!({})),
        issuer.token("HS256", "shared", "-hmac public", json!({})),
        issuer.token("none", "old", "-sign old.key", json!({})),
        "stored".to_owned(),
    ] {
        assert_refused(present(&token), "OAuth bearer authentication failed");
        assert_eq!(cookie(&node, "ann", &token), None);
    }
    let anns = cookie(&node, "ann", &valid).unwrap();
    assert_eq!(status(&node, &anns), 200);

    issuer.publish("new");
    // The pause between two fetches of the keys.
    std::thread::sleep(Duration::from_secs(5));
    assert!(present(&issuer.token("RS256", "new", "-sign new.key", json!({}))).is_ok());
    assert_refused(present(&valid), "authentication failed");
    assert_eq!(status(&node, &anns), 401);
    assert!(!node.log().contains(&valid[..20]));
}
