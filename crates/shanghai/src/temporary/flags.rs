//! The flags of a temporary cluster. The environment is ignored, because it may name a real cluster or its data.

use super::cluster::{Addresses, Layout};
use crate::config;
use crate::temporary_member::Member;
use anyhow::{Result, bail};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command};
use std::ffi::OsString;

/// The flags of `start` that each node gets.
const FOR_NODES: [&str; 7] = [
    "set",
    "insecure",
    "log",
    "log-format",
    "gc-retention",
    "range-size-max",
    "unavailable-timeout",
];

#[derive(Args)]
pub struct Flags {
    /// For tests: use free ports and a temporary directory, never sync, print the URL, and end with the parent process
    #[arg(long)]
    pub temporary: bool,
    /// With --temporary: how many nodes [default: 1]
    #[arg(long, requires = "temporary", value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: Option<u8>,
    /// With --temporary: read requests for databases and faults from standard input, as lines of JSON
    #[arg(long, requires = "temporary")]
    pub control: bool,
    /// How a temporary cluster starts each of its nodes
    #[arg(long, hide = true, conflicts_with = "temporary", value_parser = Member::parse)]
    pub member: Option<Member>,
}

impl Flags {
    /// `given` has all flags of `start`.
    ///
    /// # Errors
    /// One of them does not apply to a temporary cluster.
    pub(super) fn layout(&self, given: &ArgMatches) -> Result<Layout> {
        let mut nodes = vec![Addresses::default(); self.nodes.unwrap_or(1).into()];
        let mut arguments: Vec<OsString> = vec!["--set=privileges=enforced".into()];
        let command = config::Options::augment_args(Command::new("start"));
        for flag in command.get_arguments() {
            let (id, name) = (flag.get_id().as_str(), flag.get_long().unwrap_or_default());
            if given.value_source(id) != Some(ValueSource::CommandLine) {
                continue;
            }
            let address = || {
                let text = given.get_one::<String>(id).map_or("", String::as_str);
                config::address(&format!("--{name}"), text)
            };
            match name {
                "sql-addr" => nodes[0].sql = address()?,
                "http-addr" => nodes[0].http = address()?,
                _ if !FOR_NODES.contains(&name) => bail!("--{name} does not go with --temporary"),
                _ if !flag.get_action().takes_values() => {
                    arguments.push(format!("--{name}").into())
                }
                _ => arguments.extend(given.get_raw(id).into_iter().flatten().map(|value| {
                    let mut argument = OsString::from(format!("--{name}="));
                    argument.push(value);
                    argument
                })),
            }
        }
        Ok(Layout { nodes, arguments })
    }
}
