//! The rows of `shanghai.encryption_keys`: what each key covers, on each node and in the continuous backups.

use super::Server;
use backup::Chain;
use std::collections::BTreeMap;
use system_tables::KeyUsage;

impl Server {
    /// A place that cannot be inspected has a row with the problem, because a missing row would say that a key can be destroyed.
    pub(crate) async fn key_usage(&self) -> Vec<KeyUsage> {
        let mut rows = self.config.cluster_view.key_usage().await;
        let url = self.settings.current().text("backup_destination").to_owned();
        if !url.is_empty() {
            let backups = self
                .backup_key_usage(&url)
                .await
                .unwrap_or_else(|error| vec![KeyUsage::unknown(error)]);
            rows.extend(
                backups
                    .into_iter()
                    .map(|usage| KeyUsage { backup_location: Some(url.clone()), ..usage }),
            );
        }
        rows
    }

    async fn backup_key_usage(&self, url: &str) -> backup::Result<Vec<KeyUsage>> {
        let destination = self.open_destination(url)?;
        let mut by_key = BTreeMap::new();
        for chain in Chain::all(&destination).await? {
            // Without an intact manifest, no key restores it.
            let Some(key) = chain.key(&destination).await? else { continue };
            let sizes = chain.file_sizes(&destination).await?;
            let usage = by_key
                .entry(key)
                .or_insert_with(|| KeyUsage::of(key, key == destination.active_key()));
            sizes.into_iter().for_each(|bytes| usage.add_file(bytes));
        }
        Ok(by_key.into_values().collect())
    }
}
