//! Finds the configuration or the dictionary of a call.

use datum::search::{self, Definition, Dictionary, Lexizer, Mapping, TokenKind};
use datum::{Datum, SqlType};
use expr::{EvalContext, Invocation, Result};

pub(crate) enum Config {
    BuiltIn(search::Config),
    Created(Vec<Mapping>),
}

impl Config {
    /// The configuration of a call, and its other arguments.
    pub(super) fn of_call<'a>(
        args: &'a [Datum],
        call: &Invocation<'_>,
    ) -> Result<(Self, &'a [Datum])> {
        match args {
            [Datum::Oid(oid), rest @ ..] => {
                Ok((Self::with_oid(*oid, &call.bound.search_definitions, call.ctx)?, rest))
            }
            _ => Ok((Self::of_session(call.ctx)?, args)),
        }
    }

    pub(super) fn of_session(ctx: &EvalContext<'_>) -> Result<Self> {
        Self::with_oid(default_oid(ctx)?, &[], ctx)
    }

    /// # Errors
    /// 42704 if it is neither built in, nor among `bound`, nor in the session's catalog.
    pub(crate) fn with_oid(
        oid: u32,
        bound: &[(u32, Definition)],
        ctx: &EvalContext<'_>,
    ) -> Result<Self> {
        search::Config::from_oid(oid).map(Self::BuiltIn).or_else(|missing| {
            match created(oid, bound, ctx) {
                Some(Definition::Configuration(mappings)) => Ok(Self::Created(mappings)),
                _ => Err(missing),
            }
        })
    }

    /// The dictionaries for a kind of token, each with its OID, in the order in which they are tried.
    pub(super) fn dictionaries(&self, kind: TokenKind) -> impl Iterator<Item = (u32, Lexizer)> {
        let (built_in, created) = match self {
            Self::BuiltIn(config) => (kind.dictionary(*config), &[][..]),
            Self::Created(mappings) => (None, &mappings[..]),
        };
        let created = created
            .iter()
            .filter(move |own| own.token == kind)
            .map(|own| (own.dictionary, own.lexizer));
        built_in.map(|own| (own.oid(), own.lexizer())).into_iter().chain(created)
    }
}

/// That of `default_text_search_config`.
pub(super) fn default_oid(ctx: &EvalContext<'_>) -> Result<u32> {
    let name = ctx.setting("default_text_search_config")?;
    search::Config::parse(&name).map(|own| own.oid).or_else(|missing| {
        ctx.facts.object_names().search_object_oid(&SqlType::Regconfig, &name).ok_or(missing)
    })
}

/// # Errors
/// 42704 if no dictionary has this OID.
pub(crate) fn dictionary(oid: u32, call: &Invocation<'_>) -> Result<Lexizer> {
    Dictionary::from_oid(oid).map(Dictionary::lexizer).or_else(|missing| {
        match created(oid, &call.bound.search_definitions, call.ctx) {
            Some(Definition::Dictionary(lexizer)) => Ok(lexizer),
            _ => Err(missing),
        }
    })
}

fn created(oid: u32, bound: &[(u32, Definition)], ctx: &EvalContext<'_>) -> Option<Definition> {
    let found = bound.iter().find(|(own, _)| *own == oid).cloned();
    Some(found.or_else(|| ctx.facts.object_names().search_definitions(Some(oid)).pop())?.1)
}
