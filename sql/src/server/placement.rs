//! The placement rules that SQL has stored, for the layer that obeys them.

use super::Server;
use crate::error::{SqlError, SqlResult};
use catalog::placement::REPLICATION_FACTOR;
use core_domain::Feature;
use core_domain::placement::Rules;

impl Server {
    /// The rules as of now, and never those of a catalog that only replicas vouch for: an old rule could remove
    /// replicas.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn placement_rules(&self) -> SqlResult<Rules> {
        // A timestamp comes with the time of the catalog's last change.
        self.kv.now().await?;
        let catalog = match self.catalog.peek() {
            Some(known) if !self.catalog.is_outdated() => known,
            _ => self.catalog.refresh().await?,
        };
        if !self.settings.has_read() {
            self.settings.reload().await?;
        }
        Ok(catalog.placement_rules(self.settings.current().number(REPLICATION_FACTOR)))
    }

    /// # Errors
    /// 55000 while some node may not understand placement rules.
    pub(crate) fn require_placement(&self) -> SqlResult<()> {
        self.require_feature(Feature::Placement)
    }

    /// # Errors
    /// 55000 while some node may not understand `feature`.
    pub(crate) fn require_feature(&self, feature: Feature) -> SqlResult<()> {
        let version = self.config.cluster_view.cluster_version();
        version.require(feature).map_err(|error| SqlError::new("55000", error.to_string()))
    }
}
