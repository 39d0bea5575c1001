//! Creates and drops a database for each test, so that a test library needs no driver.

use super::cluster::{Cluster, TIMEOUT};
use anyhow::{Result, anyhow, bail};
use pgstream::{Client, ConnInfo, Mode, identifier};
use std::time::{Duration, Instant};

const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Terminated sessions have ended by then.
const IN_USE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct Databases {
    created: u64,
    /// With the id of its node.
    connection: Option<(usize, Client)>,
}

impl Databases {
    /// Returns the name.
    pub async fn create(
        &mut self,
        cluster: &mut Cluster,
        template: Option<&str>,
    ) -> Result<String> {
        let template = identifier(template.unwrap_or("template1"));
        let mut created = self.created;
        // An attempt whose answer was lost may have taken its name.
        let statement = || {
            created += 1;
            format!("CREATE DATABASE test_{created} TEMPLATE {template}")
        };
        let outcome = self.execute(cluster, statement).await;
        self.created = created;
        outcome.map(|()| format!("test_{created}"))
    }

    pub async fn drop(&mut self, cluster: &mut Cluster, name: &str) -> Result<()> {
        self.execute(cluster, || format!("DROP DATABASE IF EXISTS {} (FORCE)", identifier(name)))
            .await
    }

    /// Tries again while the cluster recovers from a fault.
    async fn execute(
        &mut self,
        cluster: &mut Cluster,
        mut statement: impl FnMut() -> String,
    ) -> Result<()> {
        const DUPLICATE_DATABASE: &str = "42P04";
        const OBJECT_IN_USE: &str = "55006";
        let (mut last_failure, began) = ("no answer".to_owned(), Instant::now());
        let attempts = async {
            loop {
                match self.attempt(cluster, &statement()).await? {
                    Ok(()) => return Ok(()),
                    Err(error) if error.sqlstate == DUPLICATE_DATABASE => {}
                    Err(error)
                        if error.sqlstate == OBJECT_IN_USE && began.elapsed() > IN_USE_TIMEOUT =>
                    {
                        bail!(
                            "{error}: it may have a prepared transaction, a replication slot or a subscription"
                        );
                    }
                    Err(error) if error.is_transient() => {
                        last_failure = error.message;
                        tokio::time::sleep(RETRY_INTERVAL).await;
                    }
                    Err(error) => return Err(anyhow::Error::from(error)),
                }
            }
        };
        let outcome = tokio::time::timeout(TIMEOUT, attempts).await;
        outcome.unwrap_or_else(|_| Err(anyhow!("not done after a minute: {last_failure}")))
    }

    async fn attempt(&mut self, cluster: &mut Cluster, sql: &str) -> Result<pgstream::Result<()>> {
        let node = cluster.majority()?[0];
        let info: ConnInfo = node.url().parse()?;
        let attempt = async {
            let mut client = match self.connection.take() {
                Some((id, client)) if id == node.id => client,
                _ => Client::connect(&info.with("sslmode", "disable"), Mode::Sql, None).await?,
            };
            client.query(sql).await?;
            self.connection = Some((node.id, client));
            Ok::<(), pgstream::Error>(())
        };
        Ok(attempt.await)
    }
}
