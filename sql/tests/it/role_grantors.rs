//! The grantors of memberships under each of the cluster's rules. `tests/slt/role_grantors.slt` has what PostgreSQL 18 shows too.

use crate::harness::{Client, Database};

const CHAIN: &str = "create role team; create role lead; create role deputy; create role friend;
    grant team to lead with admin option;
    set role lead; grant team to deputy with admin option;
    set role deputy; grant team to friend; reset role";

async fn succeed(client: &mut Client, sql: &str) {
    let answer = client.run(sql).await;
    assert!(!answer.contains("ERROR"), "{sql}: {answer}");
}

/// Each as `member/grantor`.
async fn grants(client: &mut Client) -> String {
    let list = "select coalesce(string_agg(own, ' ' order by own), 'none') from pg_auth_members, \
        concat(pg_get_userbyid(member), '/', pg_get_userbyid(grantor)) own where roleid = 'team'::regrole";
    client.run(list).await.replace("\nSELECT 1", "")
}

async fn with_chain(db: &Database) -> Client {
    let mut client = db.connect().await;
    succeed(&mut client, CHAIN).await;
    client
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_at_15_follows_the_rules_of_its_cluster() {
    let db = Database::new();
    let mut c = db.connect_with("shanghai", "-c postgresql_version=15").await.unwrap();
    succeed(&mut c, CHAIN).await;
    for sql in ["revoke team from lead", "grant team to lead with admin false", "drop role lead"] {
        assert!(c.run(sql).await.starts_with("ERROR 2BP01"), "{sql}");
    }
    succeed(&mut c, "revoke team from lead cascade").await;
    assert_eq!(grants(&mut c).await, "none");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_at_15_ignores_grantors_and_its_grants_carry_over() {
    let db = Database::new();
    let mut c = with_chain(&db).await;
    succeed(&mut c, "alter system set postgresql_version = 15").await;
    succeed(&mut c, "grant team to friend; revoke team from lead cascade").await;
    succeed(&mut c, "alter system set postgresql_version = 18").await;
    assert_eq!(grants(&mut c).await, "deputy/shanghai friend/deputy");
    // The former grantor does not get its grants back with the option.
    succeed(&mut c, "grant team to lead with admin option; drop role lead").await;
    succeed(&mut c, "revoke team from deputy cascade").await;
    assert_eq!(grants(&mut c).await, "none");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cycle_of_grantors_from_15_can_be_revoked() {
    let db = Database::new();
    let mut c = with_chain(&db).await;
    succeed(&mut c, "alter system set postgresql_version = 15").await;
    succeed(
        &mut c,
        "revoke team from lead; grant team to lead with admin option granted by deputy",
    )
    .await;
    succeed(&mut c, "alter system set postgresql_version = 18").await;
    succeed(&mut c, "revoke team from deputy cascade").await;
    assert_eq!(grants(&mut c).await, "lead/shanghai");
}

#[tokio::test(flavor = "multi_thread")]
async fn during_an_upgrade_a_member_has_one_grant_and_cascade_works() {
    let db = Database::with(|options| options.cluster_version = 8);
    let mut c = with_chain(&db).await;
    succeed(&mut c, "grant team to friend").await;
    assert_eq!(grants(&mut c).await, "deputy/lead friend/deputy lead/shanghai");
    succeed(&mut c, "revoke team from deputy cascade").await;
    assert_eq!(grants(&mut c).await, "lead/shanghai");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_grant_outlives_its_support() {
    let db = Database::new();
    let mut c = with_chain(&db).await;
    succeed(&mut c, "begin; drop owned by lead").await;
    assert_eq!(grants(&mut c).await, "lead/shanghai");
    succeed(&mut c, "rollback; grant team to deputy with admin option").await;
    succeed(&mut c, "grant team to lead with admin option granted by deputy").await;
    succeed(&mut c, "revoke team from lead, deputy cascade").await;
    assert_eq!(grants(&mut c).await, "none");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_grantors_of_other_servers_dumps_are_accepted() {
    let db = Database::new();
    let mut c = db.connect().await;
    succeed(
        &mut c,
        "create role postgres superuser; create role team; create role ann; create role bob",
    )
    .await;
    c.expect(&[("grant team to ann granted by postgres", "GRANT ROLE")]).await;
    assert!(c.run("grant team to bob granted by ann").await.contains("GRANTED BY is ignored"));
    assert_eq!(grants(&mut c).await, "ann/shanghai bob/shanghai");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_grant_by_an_inherited_option_belongs_to_the_oldest_holder() {
    let db = Database::with(|options| options.cluster_version = 8);
    let mut c = with_chain(&db).await;
    succeed(&mut c, "create role ann in role deputy, lead; create role bob").await;
    succeed(&mut c, "set role ann; grant team to bob; reset role").await;
    assert!(grants(&mut c).await.starts_with("bob/lead "));
    succeed(&mut c, "revoke team from lead cascade").await;
    assert_eq!(grants(&mut c).await, "none");
}
