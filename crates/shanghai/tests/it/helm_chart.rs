//! The Helm chart, without Kubernetes. `make test-image` installs it.

use crate::{binary, file};
use std::process::Command;
use testkit::NodeProcess;
use testkit::client::output_of;

#[test]
fn the_chart_renders_what_its_values_say() {
    output_of(Command::new("/usr/bin/python3").arg(file("tests/helm/chart.py"))).unwrap();
}

/// The proxy would ignore a misspelled one.
#[test]
fn the_proxy_knows_the_variables_of_the_chart_and_the_compose_file() {
    let help = output_of(Command::new(binary()).args(["proxy", "--help"])).unwrap();
    for path in ["packaging/helm/shanghai/templates/proxy.yaml", "packaging/compose.yaml"] {
        let text = std::fs::read_to_string(file(path)).unwrap();
        let words = text.split(|letter: char| !letter.is_ascii_uppercase() && letter != '_');
        let variables = Vec::from_iter(words.filter(|word| word.starts_with("SHANGHAI_PROXY_")));
        assert!(!variables.is_empty(), "{path} starts no proxy");
        for variable in variables {
            assert!(help.contains(&format!("{variable}=")), "{path} sets {variable}");
        }
    }
}

/// Whether the preStop hook pauses after the node's first answer.
fn hook_waits(node: &NodeProcess) -> bool {
    let script =
        std::fs::read_to_string(file("packaging/helm/shanghai/scripts/await-safe-stop.sh"));
    let script = format!("sleep() {{ echo waits; exit; }}\n{}", script.unwrap());
    let arguments = ["-c", &script, "hook", "300", &node.http_port.to_string()];
    output_of(Command::new("bash").args(arguments)).unwrap().contains("waits")
}

#[test]
fn a_pod_waits_only_for_what_can_change() {
    let mut nodes = [(); 2].map(|()| NodeProcess::new(binary(), Vec::new(), &[]));
    NodeProcess::introduce(&mut nodes);
    nodes[0].start();
    nodes[0].wait_for_log("waiting to form a cluster");
    assert!(hook_waits(&nodes[0]));

    // Its ranges have one replica each. They may lag for a moment, which is a reason to wait.
    let (lone, began) = (crate::node(), std::time::Instant::now());
    while hook_waits(&lone) {
        assert!(began.elapsed() < testkit::overtime::LIMIT, "{:?}", lone.http("/safe-to-stop"));
    }
    assert_eq!(lone.http("/safe-to-stop").map(|(status, _)| status), Some(503));
}
