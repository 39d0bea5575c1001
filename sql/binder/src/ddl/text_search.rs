//! CREATE, ALTER and DROP of text search configurations and dictionaries.

use super::role::resolve_role;
use crate::planned::ddl;
use crate::state::Binder;
use catalog::Oid;
use catalog::text_search::{SearchClass, SearchDescriptor, SearchKind};
use datum::search::{Template, TokenKind};
use plan::{DdlPlan, Planned};
use schema_changes::DropBehavior;
use schema_changes::text_search::{AlterSearch, SearchChange};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;
use syntax::Result;
use syntax::ast::{Ident, ObjectName, TextSearchAction, TextSearchStmt};

/// For one token type. Each is tried for each token.
const DICTIONARIES_MAX: usize = 100;

pub(super) fn text_search_statement(
    binder: &mut Binder<'_>,
    class: SearchClass,
    stmt: &TextSearchStmt,
) -> Result<Planned> {
    let (change, tags) = match stmt {
        TextSearchStmt::Create { name, options } => {
            let schema = binder.creation_schema(name)?;
            let kind = match class {
                SearchClass::Configuration => new_configuration(binder, options)?,
                SearchClass::Dictionary => new_dictionary(options)?,
            };
            let change = SearchChange::Create { schema, name: name.name().to_owned(), kind };
            (change, ["CREATE TEXT SEARCH CONFIGURATION", "CREATE TEXT SEARCH DICTIONARY"])
        }
        TextSearchStmt::Alter { name, action } => {
            let own = find(binder, class, name)?;
            let change = SearchChange::Alter(own.oid, alteration(binder, &own.kind, action)?);
            (change, ["ALTER TEXT SEARCH CONFIGURATION", "ALTER TEXT SEARCH DICTIONARY"])
        }
        TextSearchStmt::Drop { names, if_exists, cascade } => {
            let (mut objects, mut missing) = (Vec::new(), Vec::new());
            for name in names {
                match find(binder, class, name) {
                    Ok(own) => objects.push(own.oid),
                    Err(error) if *if_exists && is_absence(&error) => {
                        missing.push(error.message.clone())
                    }
                    Err(error) => return Err(error),
                }
            }
            let behavior = if *cascade { DropBehavior::Cascade } else { DropBehavior::Restrict };
            let change = SearchChange::Drop { objects, missing, behavior };
            (change, ["DROP TEXT SEARCH CONFIGURATION", "DROP TEXT SEARCH DICTIONARY"])
        }
    };
    Ok(ddl(DdlPlan::TextSearch(change), tags[usize::from(class == SearchClass::Dictionary)]))
}

pub(super) fn find<'a>(
    binder: &Binder<'a>,
    class: SearchClass,
    name: &ObjectName,
) -> Result<&'a SearchDescriptor> {
    binder.check_database(name)?;
    if let Some(schema) = name.schema() {
        binder.schema(schema, name.pos())?;
        binder.check_usage(name)?;
    }
    let parts = Vec::from_iter(name.parts.iter().map(|part| part.name.clone()));
    let (catalog, database) = (binder.context.catalog, binder.context.database);
    catalog
        .resolve_search_object(class, database, &binder.search_path, &parts)
        .ok_or_else(|| missing(class.word(), name))
}

fn missing(word: &str, name: &ObjectName) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{word} \"{name}\" does not exist"))
}

fn is_absence(error: &SqlError) -> bool {
    error.sqlstate == sqlstate::UNDEFINED_OBJECT || error.sqlstate == sqlstate::INVALID_SCHEMA_NAME
}

fn new_configuration(binder: &Binder<'_>, options: &[(Ident, ObjectName)]) -> Result<SearchKind> {
    if let Some((other, _)) =
        options.iter().find(|(own, _)| own.name != "parser" && own.name != "copy")
    {
        return Err(SqlError::syntax(format!(
            "text search configuration parameter \"{}\" not recognized",
            other.name
        )));
    }
    let value =
        |name: &str| options.iter().rfind(|(own, _)| own.name == name).map(|(_, value)| value);
    match (value("parser"), value("copy")) {
        (None, Some(source)) => Ok(find(binder, SearchClass::Configuration, source)?.kind.clone()),
        (Some(parser), None)
            if parser.name() == "default"
                && parser.schema().is_none_or(|own| own == "pg_catalog") =>
        {
            Ok(SearchKind::Configuration(Vec::new()))
        }
        (Some(parser), None) => Err(missing("text search parser", parser)),
        _ => Err(SqlError::syntax("cannot specify both PARSER and COPY options")),
    }
}

fn new_dictionary(options: &[(Ident, ObjectName)]) -> Result<SearchKind> {
    let Some((_, name)) = options.iter().rfind(|(own, _)| own.name == "template") else {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "text search template is required",
        ));
    };
    if let own @ ("ispell" | "synonym" | "thesaurus") = name.name() {
        return Err(SqlError::unsupported(format_args!(
            "the text search template {own}, which reads files of the server,"
        )));
    }
    let template = Template::ALL.into_iter().find(|own| own.name() == name.name());
    let options = options.iter().filter(|(own, _)| own.name != "template");
    dictionary(
        template.ok_or_else(|| missing("text search template", name))?,
        options.map(|(own, value)| (own.name.clone(), value.to_string())).collect(),
    )
}

fn dictionary(template: Template, options: Vec<(String, String)>) -> Result<SearchKind> {
    template.lexizer(&options)?;
    Ok(SearchKind::Dictionary { template, options })
}

fn alteration(
    binder: &mut Binder<'_>,
    old: &SearchKind,
    action: &TextSearchAction,
) -> Result<AlterSearch> {
    let (mut mappings, mut notices) = (old.mappings().to_vec(), Vec::new());
    let dictionary_oid = |name| find(binder, SearchClass::Dictionary, name).map(|own| own.oid);
    match action {
        TextSearchAction::Rename(to) => return Ok(AlterSearch::Rename(to.name.clone())),
        TextSearchAction::SetSchema(to) => {
            return binder.schema(&to.name, to.pos).map(AlterSearch::SetSchema);
        }
        TextSearchAction::Owner(role) => return resolve_role(binder, role).map(AlterSearch::Owner),
        TextSearchAction::Options(changes) => {
            return Ok(AlterSearch::Redefine { kind: with_options(old, changes)?, notices });
        }
        TextSearchAction::Map { tokens, dictionaries, replaces } => {
            let tokens = token_types(tokens)?;
            let dictionaries =
                dictionaries.iter().map(dictionary_oid).collect::<Result<Vec<_>>>()?;
            map(&mut mappings, &tokens, &dictionaries, *replaces)?;
        }
        TextSearchAction::Replace { tokens, old, new } => {
            let (tokens, old, new) =
                (token_types(tokens)?, dictionary_oid(old)?, dictionary_oid(new)?);
            let is_meant = |(token, own): &&mut (i32, Oid)| {
                *own == old && (tokens.is_empty() || tokens.contains(token))
            };
            mappings.iter_mut().filter(is_meant).for_each(|(_, own)| *own = new);
        }
        TextSearchAction::Unmap { tokens, if_exists } => {
            let tokens = token_types(tokens)?;
            let unmapped =
                tokens.iter().filter(|token| mappings.iter().all(|(own, _)| own != *token));
            for kind in unmapped.copied().filter_map(TokenKind::from_id) {
                let message =
                    format!("mapping for token type \"{}\" does not exist", kind.names()[0]);
                if !if_exists {
                    return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
                }
                notices.push(format!("{message}, skipping"));
            }
            mappings.retain(|(token, _)| !tokens.contains(token));
        }
    }
    Ok(AlterSearch::Redefine { kind: SearchKind::Configuration(mappings), notices })
}

fn map(
    mappings: &mut Vec<(i32, Oid)>,
    tokens: &BTreeSet<i32>,
    dictionaries: &[Oid],
    replaces: bool,
) -> Result<()> {
    if dictionaries.len() > DICTIONARIES_MAX {
        let message = format!("a token type cannot have more than {DICTIONARIES_MAX} dictionaries");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    if !replaces && mappings.iter().any(|(token, _)| tokens.contains(token)) {
        return Err(SqlError::new(
            sqlstate::UNIQUE_VIOLATION,
            "the token type already has a mapping",
        )
        .with_hint("Use ALTER MAPPING."));
    }
    mappings.retain(|(token, _)| !tokens.contains(token));
    mappings.extend(tokens.iter().flat_map(|token| dictionaries.iter().map(|oid| (*token, *oid))));
    mappings.sort_by_key(|(token, _)| *token);
    Ok(())
}

fn with_options(old: &SearchKind, changes: &[(Ident, Option<ObjectName>)]) -> Result<SearchKind> {
    let SearchKind::Dictionary { template, mut options } = old.clone() else {
        return Err(SqlError::internal("a configuration has no options"));
    };
    for (name, value) in changes {
        options.retain(|(own, _)| *own != name.name);
        options.extend(value.as_ref().map(|value| (name.name.clone(), value.to_string())));
    }
    dictionary(template, options)
}

fn token_types(names: &[Ident]) -> Result<BTreeSet<i32>> {
    let id = |name: &Ident| {
        let found =
            TokenKind::ALL.iter().find(|own| own.names()[0] == name.name).map(|own| own.id());
        found.ok_or_else(|| {
            SqlError::invalid_parameter(format!("token type \"{}\" does not exist", name.name))
        })
    };
    names.iter().map(id).collect()
}
