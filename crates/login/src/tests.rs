use crate::*;

fn policy(rules: &str, maps: &str) -> Policy {
    Policy::new(|name| match name {
        RULES => rules,
        MAPS => maps,
        _ => "",
    })
    .unwrap()
}

fn role(name: &str) -> Role {
    let groups = [name].into_iter().chain((name == "ann").then_some("staff"));
    Role { name: name.to_owned(), groups: groups.map(str::to_owned).collect(), has_password: false }
}

#[test]
fn the_first_rule_that_covers_a_client_applies() {
    let policy = policy(
        "\u{feff}# comment\r
        local all all trust # another\r
        host replication all all trust
        hostnossl a, \"b c\" +staff 10.1.0.0 255.255.0.0 md5
        host sameuser \\\r
            all 10.0.0.0/8 trust
        hostssl samerole,\"all\" all ::1/128 trust
        host \"/^d\\d{1,2}$\" \"o\"\"#\" all reject",
        "",
    );
    for (user, database, address, is_tls, line) in [
        ("bob", "x", "", false, Some(2)),
        ("bob", "replication", "10.0.0.1", true, None),
        ("ann", "b c", "::ffff:10.1.2.3", false, Some(4)),
        ("ann", "a", "10.1.2.3", true, None),
        ("ann", "a", "10.2.2.3", false, None),
        ("bob", "a", "10.1.2.3", false, None),
        ("bob", "bob", "10.1.2.3", false, Some(5)),
        ("ann", "staff", "::1", true, Some(7)),
        ("bob", "staff", "::1", true, None),
        ("bob", "all", "::1", true, Some(7)),
        ("o\"#", "d12", "::1", true, Some(8)),
        ("o\"#", "d123", "::1", true, None),
    ] {
        let transport = address
            .parse()
            .map_or(Transport::UnixSocket, |address| Transport::Tcp { address, is_tls });
        let found = policy.rule_for(Client { role: &role(user), database, transport });
        assert_eq!(found.map(|rule| rule.line), line, "{user} {database} {address}");
    }
}

#[test]
fn nothing_in_a_rule_is_ignored() {
    for (rule, is_unsupported) in [
        ("host all all 10.0.0.1 trust", false),
        ("host all all 10.0.0.0/33 trust", false),
        ("host all all all", false),
        ("host all \"all all trust", false),
        ("host all all all cert", false),
        ("host all /( all trust", false),
        ("host all all all oauth issuer=https://id.invalid scope=a", false),
        ("host all all all oauth issuer=http://id.invalid scope=a audience=b", false),
        ("host all all all ldap ldapserver=a ldapbasedn=b ldapsearchfilter=(uid=ann)", false),
        ("host all all all ldap ldapserver=a ldapbasedn=b ldapbindpasswd=hunter2", true),
        ("host all all all md5 clientcrt=verify-ca", true),
        ("host all all samenet trust", true),
        ("host all @admins all reject", true),
        ("local all all peer", true),
    ] {
        let error = check_setting(RULES, &format!("\n{rule}")).unwrap_err();
        assert_eq!(error.is_unsupported, is_unsupported, "{rule}: {error}");
        assert!(
            error.message.starts_with("line 2: ") && !error.message.contains("hunter2"),
            "{error}"
        );
    }
}

const MAPPED: &str = "host all all all oauth issuer=https://id.invalid scope=a audience=b map=m";

#[test]
fn a_map_decides_alone_and_an_identity_is_no_keyword() {
    let policy = policy(MAPPED, "m /^(.*)@corp$ \\1\nm lead +staff\nother eve all");
    let transport = Transport::Tcp { address: [127, 0, 0, 1].into(), is_tls: true };
    let rule = policy.rule_for(Client { role: &role("ann"), database: "x", transport }).unwrap();
    let identities = ["ann@corp", "lead", "ann", "bob@corp", "all@corp", "+staff@corp", "eve"];
    let admitted = identities
        .into_iter()
        .filter(|identity| policy.check_identity(rule, &role("ann"), identity).is_ok());
    assert_eq!(Vec::from_iter(admitted), ["ann@corp", "lead"]);
}

#[test]
fn a_role_is_locked_out_unless_some_client_can_pass() {
    for (rules, is_admitted) in [
        ("# nothing", false),
        ("local all all trust", false),
        ("host all all all scram-sha-256", false),
        ("host missing all all trust", false),
        (MAPPED, false),
        ("host all +staff all reject\nhost all ann all trust", false),
        (
            "host all all 10.0.0.0/9 reject\nhost all all 10.128.0.0/9 reject\nhost all all 10.0.0.0/8 trust",
            false,
        ),
        ("host all all 10.0.0.0/9 reject\nhost all all 10.0.0.0/8 trust", true),
        ("host a all all reject\nhost all all ::1/128 trust", true),
    ] {
        assert_eq!(
            policy(rules, "m /(.*) app_\\1").can_admit(&role("ann"), &["a", "b"], false),
            is_admitted,
            "{rules}"
        );
    }
}
