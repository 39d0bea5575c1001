//! `shanghai backup verify`.

use anyhow::{Result, bail};
use backup::{Destination, format_time};
use clap::Subcommand;

#[derive(Subcommand)]
pub enum Command {
    /// Reads every file of every backup in a location and checks it; needs no cluster
    Verify {
        /// s3://bucket/path, with the AWS_* variables set, or file:///absolute/path
        url: String,
        #[command(flatten)]
        keys: crate::encryption_keys::KeyOptions,
    },
}

/// # Errors
/// The location cannot be read, has no backup, or has a missing or damaged file.
pub async fn run(Command::Verify { url, keys }: Command) -> Result<()> {
    let verdicts =
        backup::verify(&Destination::open(&url)?.with_keyring(keys.load()?.into())).await?;
    for verdict in &verdicts {
        let restores = verdict.end.map_or_else(
            || "restores nothing".to_owned(),
            |end| format!("restores up to {}", format_time(end)),
        );
        let (backups, files, megabytes) =
            (verdict.backups, verdict.files, verdict.bytes as f64 / f64::from(1 << 20));
        println!(
            "the chain from {} {restores} (backups: {backups}, data files: {files}, {megabytes:.1} MB)",
            format_time(verdict.start)
        );
        if verdict.key != encryption::KeyId::Plain {
            println!("  it is encrypted with key {}", verdict.key);
        }
        verdict.problems.iter().for_each(|problem| println!("  {problem}"));
    }
    let mut problems = verdicts.iter().flat_map(|verdict| &verdict.problems);
    if problems.any(|problem| matches!(problem, backup::BackupError::Key { .. })) {
        bail!("some backups could not be checked with the given keys (see --encryption-key-file)");
    }
    match verdicts.iter().map(|verdict| verdict.problems.len()).sum() {
        0 => println!("all files are sound"),
        count => bail!("files that are missing or damaged: {count}"),
    }
    Ok(())
}
