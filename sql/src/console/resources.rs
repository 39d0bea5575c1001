//! What each role and database uses, beside its limits.

use super::Viewer;
use serde::Serialize;
use session::Server;
use sql_error::SqlResult;
use system_tables::ResourceUseInfo;

#[derive(Serialize)]
pub struct Resources {
    /// Those that the viewer would see in `shanghai.resource_use`.
    groups: Vec<ResourceUseInfo>,
    unheard: Vec<u64>,
}

/// # Errors
/// The catalog cannot be read.
pub async fn resources(server: &Server, viewer: &Viewer) -> SqlResult<Resources> {
    let catalog = server.catalog.current().await?;
    let (groups, unheard) = server.resource_use(&viewer.rights, &catalog).await;
    Ok(Resources { groups, unheard: unheard.nodes() })
}
