//! The messages of the output plugin `pgoutput`, for whole transactions. They are the same in protocol versions 1 to 4.

use crate::reader::{Reader, put_sized, put_string, put_time};
use crate::{Error, Result};
use bytes::{BufMut, Bytes};
use datum::Lsn;

/// Times are microseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    Begin {
        commit: Lsn,
        time: i64,
        xid: u32,
    },
    Commit {
        commit: Lsn,
        end: Lsn,
        time: i64,
    },
    Origin {
        commit: Lsn,
        name: String,
    },
    Type {
        oid: u32,
        schema: String,
        name: String,
    },
    Relation(Relation),
    Insert {
        relation: u32,
        new: Tuple,
    },
    /// `old` is left out if the key has not changed.
    Update {
        relation: u32,
        old: Option<OldRow>,
        new: Tuple,
    },
    Delete {
        relation: u32,
        old: OldRow,
    },
    Truncate {
        relations: Vec<u32>,
        cascade: bool,
        restart_identity: bool,
    },
    /// Of `pg_logical_emit_message`.
    Custom {
        is_transactional: bool,
        at: Lsn,
        prefix: String,
        content: Bytes,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relation {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    /// As `pg_class.relreplident`.
    pub identity: u8,
    pub columns: Vec<Column>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// It is part of the replica identity.
    pub is_key: bool,
    pub name: String,
    pub ty: u32,
    pub typmod: i32,
}

pub type Tuple = Vec<Field>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    Null,
    /// A large value that the update has not changed.
    Unchanged,
    Text(Bytes),
    Binary(Bytes),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldRow {
    /// Otherwise only the key columns have values.
    pub is_full: bool,
    pub fields: Tuple,
}

impl Message {
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(128);
        let out = &mut bytes;
        match self {
            Self::Begin { commit, time, xid } => {
                out.put_u8(b'B');
                out.put_u64(commit.0);
                put_time(out, *time);
                out.put_u32(*xid);
            }
            Self::Commit { commit, end, time } => {
                out.put_slice(b"C\0");
                out.put_u64(commit.0);
                out.put_u64(end.0);
                put_time(out, *time);
            }
            Self::Origin { commit, name } => {
                out.put_u8(b'O');
                out.put_u64(commit.0);
                put_string(out, name);
            }
            Self::Type { oid, schema, name } => put_name(out, b'Y', *oid, schema, name),
            Self::Relation(relation) => put_relation(out, relation),
            Self::Insert { relation, new } => put_change(out, b'I', *relation, None, Some(new)),
            Self::Update { relation, old, new } => {
                put_change(out, b'U', *relation, old.as_ref(), Some(new))
            }
            Self::Delete { relation, old } => put_change(out, b'D', *relation, Some(old), None),
            Self::Truncate { relations, cascade, restart_identity } => {
                out.put_u8(b'T');
                out.put_u32(relations.len() as u32);
                out.put_u8(u8::from(*cascade) | u8::from(*restart_identity) << 1);
                relations.iter().for_each(|oid| out.put_u32(*oid));
            }
            Self::Custom { is_transactional, at, prefix, content } => {
                out.put_slice(&[b'M', u8::from(*is_transactional)]);
                out.put_u64(at.0);
                put_string(out, prefix);
                put_sized(out, content);
            }
        }
        bytes.into()
    }

    /// # Errors
    /// 08P01.
    pub fn decode(message: Bytes) -> Result<Self> {
        let input = &mut Reader(message);
        Ok(match input.u8()? {
            b'B' => Self::Begin { commit: input.lsn()?, time: input.time()?, xid: input.u32()? },
            b'C' => {
                input.u8()?;
                Self::Commit { commit: input.lsn()?, end: input.lsn()?, time: input.time()? }
            }
            b'O' => Self::Origin { commit: input.lsn()?, name: input.string()? },
            b'Y' => {
                Self::Type { oid: input.u32()?, schema: input.string()?, name: input.string()? }
            }
            b'R' => Self::Relation(relation(input)?),
            tag @ (b'I' | b'U' | b'D') => change(tag, input)?,
            b'T' => {
                let (count, flags) = (input.u32()?, input.u8()?);
                let relations = (0..count).map(|_| input.u32()).collect::<Result<_>>()?;
                Self::Truncate {
                    relations,
                    cascade: flags & 1 != 0,
                    restart_identity: flags & 2 != 0,
                }
            }
            b'M' => Self::Custom {
                is_transactional: input.u8()? != 0,
                at: input.lsn()?,
                prefix: input.string()?,
                content: input.sized()?,
            },
            tag => return Err(Error::protocol(format_args!("unexpected message {tag:#04x}"))),
        })
    }
}

fn put_name(out: &mut Vec<u8>, tag: u8, oid: u32, schema: &str, name: &str) {
    out.put_u8(tag);
    out.put_u32(oid);
    put_string(out, schema);
    put_string(out, name);
}

fn put_relation(out: &mut Vec<u8>, relation: &Relation) {
    put_name(out, b'R', relation.oid, &relation.schema, &relation.name);
    out.put_u8(relation.identity);
    out.put_u16(relation.columns.len() as u16);
    for column in &relation.columns {
        out.put_u8(u8::from(column.is_key));
        put_string(out, &column.name);
        out.put_u32(column.ty);
        out.put_i32(column.typmod);
    }
}

fn put_change(
    out: &mut Vec<u8>,
    tag: u8,
    relation: u32,
    old: Option<&OldRow>,
    new: Option<&Tuple>,
) {
    out.put_u8(tag);
    out.put_u32(relation);
    let old = old.map(|old| (if old.is_full { b'O' } else { b'K' }, &old.fields));
    for (kind, fields) in old.into_iter().chain(new.map(|new| (b'N', new))) {
        out.put_u8(kind);
        out.put_u16(fields.len() as u16);
        for field in fields {
            let (form, value) = match field {
                Field::Null => (b'n', None),
                Field::Unchanged => (b'u', None),
                Field::Text(value) => (b't', Some(value)),
                Field::Binary(value) => (b'b', Some(value)),
            };
            out.put_u8(form);
            value.into_iter().for_each(|value| put_sized(out, value));
        }
    }
}

fn relation(input: &mut Reader) -> Result<Relation> {
    let (oid, schema, name, identity) =
        (input.u32()?, input.string()?, input.string()?, input.u8()?);
    let columns = (0..input.u16()?).map(|_| {
        Ok(Column {
            is_key: input.u8()? & 1 != 0,
            name: input.string()?,
            ty: input.u32()?,
            typmod: input.u32()?.cast_signed(),
        })
    });
    Ok(Relation { oid, schema, name, identity, columns: columns.collect::<Result<_>>()? })
}

fn change(tag: u8, input: &mut Reader) -> Result<Message> {
    let (relation, mut old, mut new) = (input.u32()?, None, None);
    while !input.0.is_empty() {
        match (input.u8()?, tuple(input)?) {
            (b'N', fields) => new = Some(fields),
            (kind, fields) => old = Some(OldRow { is_full: kind == b'O', fields }),
        }
    }
    match (tag, old, new) {
        (b'I', None, Some(new)) => Ok(Message::Insert { relation, new }),
        (b'U', old, Some(new)) => Ok(Message::Update { relation, old, new }),
        (b'D', Some(old), None) => Ok(Message::Delete { relation, old }),
        _ => Err(Error::protocol("a change has the wrong rows")),
    }
}

fn tuple(input: &mut Reader) -> Result<Tuple> {
    let fields = (0..input.u16()?).map(|_| match input.u8()? {
        b'n' => Ok(Field::Null),
        b'u' => Ok(Field::Unchanged),
        b't' => input.sized().map(Field::Text),
        b'b' => input.sized().map(Field::Binary),
        form => Err(Error::protocol(format_args!("unexpected value {form:#04x}"))),
    });
    fields.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_is_cut_short_is_refused() {
        let fields = vec![Field::Null, Field::Unchanged, Field::Text("ab".into())];
        let old = Some(OldRow { is_full: true, fields: fields.clone() });
        let update = Message::Update { relation: 7, old, new: fields };
        let bytes = update.encode();
        assert!((0..bytes.len()).all(|end| Message::decode(bytes.slice(..end)).is_err()));
        assert_eq!(Message::decode(bytes), Ok(update));
    }
}
