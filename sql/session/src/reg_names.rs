//! The text of `regclass` and the other OID alias types.

use catalog::Catalog;
use catalog::deparse::Names;
use datum::SqlType;
use datum::keywords::quote_identifier;

pub fn reg_name_in(
    catalog: &Catalog,
    database: u32,
    search_path: &[String],
    ty: &SqlType,
    oid: u32,
) -> Option<String> {
    if oid == 0 && !ty.names_operator() {
        return Some("-".to_owned());
    }
    let names = Names::new(database, search_path);
    match ty {
        SqlType::Regclass => names.relation(catalog, oid),
        SqlType::Regnamespace => catalog.schema_name(oid).map(|n| quote_identifier(n).to_string()),
        SqlType::Regconfig | SqlType::Regdictionary => names.regsearch(catalog, ty, oid),
        SqlType::Regrole => catalog.role(oid).map(|r| quote_identifier(&r.name).to_string()),
        SqlType::Regtype => {
            names.placed_type(catalog, oid).or_else(|| expr::routines::type_name(oid))
        }
        SqlType::Regoper | SqlType::Regoperator => expr::regoper::name(ty, oid)
            .or_else(|| names.regoper(catalog, ty, oid, expr::regoper::is_built_in)),
        SqlType::Regproc | SqlType::Regprocedure => expr::routines::name(ty, oid)
            .or_else(|| names.regproc(catalog, oid, *ty == SqlType::Regprocedure)),
        _ => None,
    }
}
