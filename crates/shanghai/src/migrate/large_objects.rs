//! Copies large objects. PostgreSQL publishes no changes of them, so each pass looks for those that have changed since the last one.
//! The last pass runs while writes pause.

use super::{Move, say, show_progress, texts};
use anyhow::{Result, ensure};
use pgstream::{Client, TextRow, identifier, literal};
use std::collections::BTreeMap;
use std::fmt::Write;

/// So many are read at one snapshot of the source.
const OBJECTS_AT_ONCE: usize = 200;
const PAGES_AT_ONCE: u64 = 2048;
const PAGE_BYTES: u64 = 2048;
/// Of the object `m`: its owner, ACL and comment.
const PROPERTIES: &str =
    "pg_get_userbyid(m.lomowner), m.lomacl::text, obj_description(m.oid, 'pg_largeobject')";
/// Of the object `m` on the source. Any change gives it another.
const VERSION: &str = "md5(concat(m.xmin, (SELECT ROW(count(*), sum(hashtextextended(concat(pageno, ' ', p.xmin), 0)))
    FROM pg_largeobject p WHERE loid = m.oid), pg_get_userbyid(m.lomowner), m.lomacl, obj_description(m.oid, 'pg_largeobject')))";

impl Move<'_> {
    pub(super) async fn copy_large_objects(&mut self) -> Result<()> {
        let mut first = Some(0);
        while let Some(oid) = first {
            self.source.query("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
            self.target.query("BEGIN").await?;
            let copied = self.copy_some(oid).await;
            let end = if copied.is_ok() { "COMMIT" } else { "ROLLBACK" };
            let ended = tokio::try_join!(self.source.query(end), self.target.query(end));
            first = copied?;
            ended?;
        }
        Ok(())
    }

    pub(super) fn report_large_objects(&self) {
        if self.copied_objects.is_empty() {
            return;
        }
        let count = self.copied_objects.len();
        say(format!(
            "Copied and compared {count} large objects. The cut-over copies later changes."
        ));
        if self.options.stream_back {
            say("The way back does not carry changes of large objects.");
        }
    }

    /// Makes some objects from `first` on equal, and returns where to go on.
    async fn copy_some(&mut self, first: u32) -> Result<Option<u32>> {
        let listed = format!(
            "SELECT m.oid, {PROPERTIES}, {VERSION} FROM (SELECT xmin, * FROM pg_largeobject_metadata
             WHERE oid >= '{first}' ORDER BY oid LIMIT {OBJECTS_AT_ONCE}) m"
        );
        let there = by_oid(self.source.query(&listed).await?)?;
        let last = there.keys().nth(OBJECTS_AT_ONCE - 1).copied().unwrap_or(u32::MAX);
        let oids = Vec::from_iter(there.keys().map(|oid| format!("'{oid}'")));
        let listed = format!(
            "SELECT m.oid, {PROPERTIES} FROM pg_largeobject_metadata m WHERE oid = ANY (ARRAY[{}]::oid[])",
            oids.join(", ")
        );
        let here = by_oid(self.target.query(&listed).await?)?;
        for (oid, object) in &there {
            let version = u128::from_str_radix(object.text(4), 16)?;
            if self.copied_objects.get(oid) != Some(&version) || !here.contains_key(oid) {
                show_progress(&format!("Copying large object {oid}"));
                self.copy_object(*oid, object, here.get(oid)).await?;
                self.copied_objects.insert(*oid, version);
            }
        }
        let known = Vec::from_iter(self.copied_objects.range(first..=last).map(|(oid, _)| *oid));
        for oid in known.iter().filter(|oid| !there.contains_key(oid)) {
            self.copied_objects.remove(oid);
        }
        if last == u32::MAX {
            self.unlink_others().await?;
        }
        Ok(last.checked_add(1))
    }

    /// Deletes those that the source no longer has.
    async fn unlink_others(&mut self) -> Result<()> {
        self.target
            .query("DECLARE objects CURSOR FOR SELECT oid FROM pg_largeobject_metadata")
            .await?;
        let mut others = Vec::new();
        while let rows @ [_, ..] = &self.target.query("FETCH 100000 FROM objects").await?[..] {
            for row in rows {
                let oid: u32 = row.parse(0)?;
                others.extend((!self.copied_objects.contains_key(&oid)).then_some(oid));
            }
        }
        self.target.query("CLOSE objects").await?;
        for oids in others.chunks(OBJECTS_AT_ONCE) {
            let unlink = oids.iter().map(|oid| format!("SELECT lo_unlink('{oid}');"));
            self.target.query(&unlink.collect::<String>()).await?;
        }
        Ok(())
    }

    async fn copy_object(
        &mut self,
        oid: u32,
        there: &TextRow,
        here: Option<&TextRow>,
    ) -> Result<()> {
        let wanted = checksum(&mut self.source, oid).await?;
        if let Some(here) = here {
            if here.0[1..4] == there.0[1..4] && checksum(&mut self.target, oid).await? == wanted {
                return Ok(());
            }
            self.target.query(&format!("SELECT lo_unlink('{oid}')")).await?;
        }
        self.target.query(&format!("SELECT lo_create('{oid}')")).await?;
        self.copy_pages(oid).await?;
        let (object, owner) = (format!("LARGE OBJECT {oid}"), identifier(there.text(1)));
        let mut script = format!("ALTER {object} OWNER TO {owner};");
        // Default privileges may have given it some.
        for item in self.target.query(&acl_items(oid)).await? {
            write!(script, "REVOKE ALL ON {object} FROM {};", item.text(1))?;
        }
        if there.get(2).is_some() {
            write!(script, "REVOKE ALL ON {object} FROM {owner};")?;
        } else if script.contains("REVOKE ALL ON") {
            write!(script, "GRANT ALL ON {object} TO {owner};")?;
        }
        for item in self.source.query(&acl_items(oid)).await? {
            let [grantor, grantee, privilege, option] = [0, 1, 2, 3].map(|at| item.text(at));
            write!(
                script,
                "SET ROLE {grantor}; GRANT {privilege} ON {object} TO {grantee} {option}; RESET ROLE;"
            )?;
        }
        if let Some(comment) = there.get(3) {
            write!(script, "COMMENT ON {object} IS {}", literal(comment))?;
        }
        self.target.query(&script).await?;
        ensure!(
            checksum(&mut self.target, oid).await? == wanted,
            "the copy of large object {oid} differs"
        );
        Ok(())
    }

    /// Pages that follow each other are written together. Holes stay holes.
    async fn copy_pages(&mut self, oid: u32) -> Result<()> {
        let mut next = 0;
        loop {
            let pages = format!(
                "SELECT pageno, encode(data, 'hex') FROM pg_largeobject WHERE loid = '{oid}' AND pageno >= {next} ORDER BY loid, pageno LIMIT {PAGES_AT_ONCE}"
            );
            let (mut runs, pages) = (Vec::<(u64, String)>::new(), self.source.query(&pages).await?);
            for page in &pages {
                let number: u64 = page.parse(0)?;
                match runs.last_mut() {
                    Some((start, run)) if *start + run.len() as u64 / 2 == number * PAGE_BYTES => {
                        run.push_str(page.text(1))
                    }
                    _ => runs.push((number * PAGE_BYTES, page.text(1).to_owned())),
                }
                next = number + 1;
            }
            let writes = runs.iter().map(|(start, run)| match run.as_str() {
                // It marks the end of an object that was extended. Descriptor 0 is free.
                "" => format!(
                    "SELECT lo_truncate64(lo_open('{oid}', 131072), {start}); SELECT lo_close(0);"
                ),
                _ => format!("SELECT lo_put('{oid}', {start}, '\\x{run}');"),
            });
            self.target.query(&writes.collect::<String>()).await?;
            if (pages.len() as u64) < PAGES_AT_ONCE {
                return Ok(());
            }
        }
    }
}

fn by_oid(rows: Vec<TextRow>) -> Result<BTreeMap<u32, TextRow>> {
    rows.into_iter().map(|row| Ok((row.parse(0)?, row))).collect()
}

/// Its size, and a sum of the hashes of its pages.
async fn checksum(server: &mut Client, oid: u32) -> Result<Vec<String>> {
    let sql = format!(
        "SELECT concat(coalesce(max(pageno::int8 * {PAGE_BYTES} + length(data)), 0), ' ',
             sum(('x' || left(md5(int4send(pageno) || data), 16))::bit(64)::int8) FILTER (WHERE length(data) > 0))
         FROM pg_largeobject WHERE loid = '{oid}'"
    );
    texts(server, &sql).await
}

/// A query of the grantor, the grantee, the privilege and the option of each grant, as SQL. A grant comes after those that allow it.
fn acl_items(oid: u32) -> String {
    format!(
        "SELECT quote_ident(pg_get_userbyid(grantor)), CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END,
             privilege_type, CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END
         FROM pg_largeobject_metadata m, aclexplode(m.lomacl) WHERE m.oid = '{oid}'
         ORDER BY grantor <> lomowner, grantee <> lomowner, NOT is_grantable"
    )
}
