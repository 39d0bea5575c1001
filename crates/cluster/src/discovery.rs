//! From `--join` to addresses: static seeds, and DNS names with several addresses.

use std::collections::BTreeSet;
use std::net::SocketAddr;

/// What a join list stands for at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resolved {
    /// Sorted and without repetition, so that nodes started with the same list agree on it whatever its order.
    pub addresses: Vec<String>,
    /// Why the first entry that did not resolve has failed. Founding a cluster from a part of the list could found two.
    pub failure: Option<String>,
}

/// Resolves every `host:port` to the addresses behind it.
pub async fn resolve(join: &[String]) -> Resolved {
    let lookups = futures::future::join_all(join.iter().map(tokio::net::lookup_host)).await;
    let (mut addresses, mut failure) = (BTreeSet::new(), None);
    for (entry, found) in join.iter().zip(lookups) {
        match found.map(Vec::from_iter) {
            Ok(found) => {
                // "localhost" resolves to both families; a node listens on one of them.
                let has_ipv4 = found.iter().any(SocketAddr::is_ipv4);
                addresses.extend(
                    found.iter().filter(|one| one.is_ipv4() == has_ipv4).map(ToString::to_string),
                );
            }
            Err(error) => failure = failure.or(Some(format!("{entry} does not resolve: {error}"))),
        }
    }
    Resolved { addresses: addresses.into_iter().collect(), failure }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn order_and_repetition_do_not_matter() {
        let a = resolve(&["127.0.0.1:2".into(), "127.0.0.1:1".into()]).await;
        let b = resolve(&["127.0.0.1:1".into(), "127.0.0.1:2".into(), "127.0.0.1:1".into()]).await;
        assert_eq!(a, b);
        assert_eq!(
            (a.addresses, a.failure),
            (vec!["127.0.0.1:1".into(), "127.0.0.1:2".into()], None)
        );
        let partly = resolve(&["no port".into(), "127.0.0.1:1".into()]).await;
        assert!(partly.failure.is_some() && partly.addresses == ["127.0.0.1:1"], "{partly:?}");
    }
}
