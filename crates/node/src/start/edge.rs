//! The start of an edge node. It has a coordinator and a SQL server like any node, but no gossip, no placement and no part in repairs.
//!
//! ```text
//! identity (restart, or join) ▶ the link ▶ transactions ▶ the copy ▶ cluster record ▶ SQL server
//! ```
//!
//! Only its first start waits for the cluster, until the copy has the catalog.

use super::{KvLayers, Startup};
use crate::components::Components;
use crate::decommission::{self, EdgeRefusal};
use ::edge::{Layers, Link};
use anyhow::{Context, Result};
use cluster::Membership;
use core_domain::edge::EdgeReport;
use core_domain::{KvStore, Timestamp};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const COMPLAINT_INTERVAL: Duration = Duration::from_secs(10);

impl Startup {
    pub(super) async fn start_as_edge(mut self) -> Result<Components> {
        let link = Link::new(self.parts.transport.clone(), self.config.join.clone(), self.node())
            .context("an edge node needs --join")?;
        self.parts.transport = link.clone();
        // Its peers are the members that its gateway names, and no guesses.
        self.is_registered.store(true, Ordering::Release);
        let kv = self.open_kv().await?;
        let membership = self.open_copy(&kv, link);
        kv.coordinator.take_provisional_writes(self.saved.incarnation)?;
        if self.saved_record.is_none() {
            await_first_cut(&*kv.coordinator).await;
        }

        let record = self.cluster_record(&kv).await?;
        self.adopt_cluster(&record)?;
        let events = self.start_event_bus(&membership);
        let server = self.start_sql(&kv, &membership, &record, events);
        if self.password.take().is_some() {
            tracing::info!("an edge node ignores the initial password: the centre has the roles");
        }
        self.complete_membership(&server, &record).await?;
        self.obey_settings(&server);
        self.answer_for_sql(&server);
        self.parts.transport.register(decommission::SERVICE, Arc::new(EdgeRefusal));
        sql::drain_hand_off(&server);
        server.start_jobs();
        Ok(self.into_components(kv, membership, server, &record))
    }

    fn open_copy(&self, kv: &KvLayers, link: Arc<Link>) -> Arc<Membership> {
        let (member, clock) = (self.member(), self.parts.clock.clone());
        let identity = EdgeReport {
            node: member.node,
            incarnation: self.saved.incarnation,
            locality: member.locality.clone(),
            sql_address: member.sql_address.clone(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            ..EdgeReport::default()
        };
        let membership =
            Membership::without_gossip(member, clock, self.knobs.phi_threshold.clone());
        self.membership.get_or_init(|| membership.clone());
        kv.report_heartbeats_to(&membership);
        let layers = Layers {
            engine: self.parts.engine.clone(),
            coordinator: kv.coordinator.clone(),
            membership: membership.clone(),
            clock: kv.cluster_clock.clone(),
        };
        ::edge::open(link, layers, identity);
        membership
    }
}

async fn await_first_cut(kv: &dyn KvStore) {
    while let Some(edge) = kv.edge()
        && !edge.reach(Timestamp::ZERO, COMPLAINT_INTERVAL).await
    {
        let failure = edge.status().failure;
        tracing::warn!(failure, "waiting for the first copy of the cluster's catalog");
    }
}
