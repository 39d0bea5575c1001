//! Encrypted OpenPGP messages: `pgp_sym_encrypt`, `pgp_pub_encrypt`, and the functions that decrypt them.
//!
//! ```text
//! session key packet | encrypted packet: random prefix | [compressed packet:] literal packet: data | SHA-1
//! ```
//!
//! A session is the number of a cipher followed by its key. The hash is verified before anything inside is parsed.

use super::ciphers::{Cipher, Direction, Mode, numbered};
use super::keys::{Subkey, key_id};
use super::options::Options;
use super::packets::{self, Reader, packet};
use super::{CHUNK_BYTES, Secret, compression, corrupt, failure, password, random_bytes};
use crate::args::{bytes, text, text_or};
use ctutils::CtEq as _;
use datum::Datum;
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{EvalContext, EvalResult, Invocation, Result, Volatility};
use sha1::{Digest as _, Sha1};
use sql_error::{SqlError, sqlstate};
use std::borrow::Cow;

/// The header of the packet that holds the hash.
const HASH_HEADER: [u8; 2] = [0xd3, 20];

pub(super) fn register(r: &mut Registry) {
    r.strict("pgp_key_id(bytea) text", |args, call| Ok(key_id(bytes(args, 0)?, call.ctx)?.into()));
    for (suffix, plain) in [("", "text"), ("_bytea", "bytea")] {
        for (kind, key) in [("sym", "text"), ("pub", "bytea")] {
            for options in ["", ", text"] {
                let name = format!("pgp_{kind}_encrypt{suffix}");
                r.strict(format!("{name}({plain}, {key}{options}) bytea").leak(), encrypt)
                    .volatility = Volatility::Volatile;
                let name = format!("pgp_{kind}_decrypt{suffix}");
                r.strict(format!("{name}(bytea, {key}{options}) {plain}").leak(), decrypt);
            }
        }
        let signature = format!("pgp_pub_decrypt{suffix}(bytea, bytea, text, text) {plain}");
        r.strict(signature.leak(), decrypt);
    }
}

fn encrypt(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (options, ctx) = (Options::parse(text_or(args, 2, "")?)?, call.ctx);
    let (mut out, session) = match &args[1] {
        Datum::Bytea(key) => {
            let session = random_session(options.cipher)?;
            (Subkey::find(key, ctx)?.wrap(&session, ctx)?, session)
        }
        _ => session_for_password(password_in(args)?, &options, ctx)?,
    };
    let cipher = session_cipher(&session)?;
    let size = cipher.block_bytes();
    let mut data = random_bytes(size);
    data.extend_from_within(size - 2..);
    data.extend(contents(args, &options, ctx)?);
    check_bytes(out.len() + data.len() + 32)?;
    if options.is_protected {
        data.extend(HASH_HEADER);
        let hash = detection_code(&data, ctx)?;
        data.extend_from_slice(&hash);
        cipher.apply(Mode::Cfb, Direction::Encrypt, &[], &mut data, ctx)?;
        out.extend(packet(packets::PROTECTED, &[&[1], &data]));
    } else {
        // This older form starts the cipher again after the prefix.
        let (prefix, rest) = data.split_at_mut(size + 2);
        cipher.apply(Mode::Cfb, Direction::Encrypt, &[], prefix, ctx)?;
        cipher.apply(Mode::Cfb, Direction::Encrypt, &prefix[2..], rest, ctx)?;
        out.extend(packet(packets::ENCRYPTED, &[&data]));
    }
    Ok(Datum::bytea(out))
}

/// The literal packet, compressed if the options say so.
fn contents(args: &[Datum], options: &Options, ctx: &EvalContext<'_>) -> Result<Vec<u8>> {
    let now = ((ctx.facts.clock_timestamp() / 1_000_000) as u32).to_be_bytes();
    // The zero is the length of a file name.
    let literal = |format: u8, data: &[u8]| packet(packets::LITERAL, &[&[format, 0], &now, data]);
    let format = if options.is_unicode { b'u' } else { b't' };
    let literal = match &args[0] {
        Datum::Bytea(data) => literal(b'b', data),
        _ if options.converts_line_ends => {
            literal(format, text(args, 0)?.replace('\n', "\r\n").as_bytes())
        }
        _ => literal(format, text(args, 0)?.as_bytes()),
    };
    if options.compression == compression::NONE || options.compression_level == 0 {
        return Ok(literal);
    }
    let body =
        compression::compress(options.compression, options.compression_level, &literal, ctx)?;
    Ok(packet(packets::COMPRESSED, &[&body]))
}

fn password_in(args: &[Datum]) -> Result<&[u8]> {
    match text(args, 1)? {
        "" => Err(failure("Illegal argument to function")),
        password => Ok(password.as_bytes()),
    }
}

fn random_session(cipher: u8) -> Result<Vec<u8>> {
    Ok([vec![cipher], random_bytes(numbered(cipher)?.1)].concat())
}

fn session_cipher(session: &[u8]) -> Result<Cipher> {
    match session.split_first() {
        Some((number, key)) if numbered(*number).is_ok_and(|own| own.1 == key.len()) => {
            Cipher::numbered(*number, key)
        }
        _ => Err(corrupt()),
    }
}

/// The packet (RFC 4880, section 5.3) and the session.
fn session_for_password(
    secret: &[u8],
    options: &Options,
    ctx: &EvalContext<'_>,
) -> Result<(Vec<u8>, Vec<u8>)> {
    let number = options.s2k_cipher.filter(|_| options.has_session_key).unwrap_or(options.cipher);
    let specifier = password::specifier(options);
    let key = password::derive(&mut Reader(&specifier), secret, number, ctx)?;
    let (session, wrapped) = if options.has_session_key {
        let session = random_session(options.cipher)?;
        let mut wrapped = session.clone();
        Cipher::numbered(number, &key)?.apply(
            Mode::Cfb,
            Direction::Encrypt,
            &[],
            &mut wrapped,
            ctx,
        )?;
        (session, wrapped)
    } else {
        ([vec![number], key].concat(), Vec::new())
    };
    Ok((packet(packets::SESSION_KEY_FOR_PASSWORD, &[&[4, number], &specifier, &wrapped]), session))
}

fn session_from_password(body: &[u8], secret: &[u8], ctx: &EvalContext<'_>) -> Result<Vec<u8>> {
    let mut reader = Reader(body);
    let (4, number) = (reader.byte()?, reader.byte()?) else { return Err(corrupt()) };
    let key = password::derive(&mut reader, secret, number, ctx)?;
    if reader.0.is_empty() {
        return Ok([vec![number], key].concat());
    }
    let mut session = reader.0.to_vec();
    Cipher::numbered(number, &key)?.apply(Mode::Cfb, Direction::Decrypt, &[], &mut session, ctx)?;
    Ok(session)
}

fn decrypt(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let ctx = call.ctx;
    let subkey = args[1].as_bytes().map(|key| Subkey::find(key, ctx)).transpose()?;
    let options = Options::parse(text_or(args, if subkey.is_some() { 3 } else { 2 }, "")?)?;
    let (mut reader, mut session) = (Reader(bytes(args, 0)?), None::<Secret>);
    let contents = loop {
        let (tag, body) = reader.packet(ctx)?.ok_or_else(corrupt)?;
        match (tag, &subkey) {
            (packets::SESSION_KEY_FOR_PASSWORD, None) if session.is_none() => {
                session = Some(session_from_password(&body, password_in(args)?, ctx)?.into());
            }
            (packets::SESSION_KEY_FOR_KEY, Some(subkey)) if session.is_none() => {
                session = subkey.unwrap(&body, text_or(args, 2, "")?.as_bytes(), ctx)?;
            }
            (
                packets::SESSION_KEY_FOR_PASSWORD | packets::SESSION_KEY_FOR_KEY | packets::MARKER,
                _,
            ) => {}
            (packets::ENCRYPTED | packets::PROTECTED, _) if reader.0.is_empty() => {
                let session = session.ok_or_else(|| failure("Wrong key"))?;
                break open(tag, &body, &session_cipher(&session)?, ctx)?;
            }
            _ => return Err(corrupt()),
        }
    };
    let decompressed;
    let (mut tag, mut literal) = only_packet(&contents, ctx)?;
    if tag == packets::COMPRESSED {
        decompressed = compression::decompress(&literal, ctx)?;
        (tag, literal) = only_packet(&decompressed, ctx)?;
    }
    if tag != packets::LITERAL {
        return Err(corrupt());
    }
    plain_text(&literal, &options, call)
}

/// The data in the body of a literal packet, as the type that the function returns.
fn plain_text(literal: &[u8], options: &Options, call: &Invocation<'_>) -> EvalResult {
    check_bytes(literal.len())?;
    let mut reader = Reader(literal);
    let (format, name_bytes) = (reader.byte()?, reader.byte()?);
    let _name_and_time = reader.take(usize::from(name_bytes) + 4)?;
    if call.bound.def.name.ends_with("_bytea") {
        return Ok(Datum::bytea(reader.0));
    }
    if !matches!(format, b't' | b'u') {
        return Err(failure("Not text data"));
    }
    match std::str::from_utf8(reader.0).ok().filter(|plain| !plain.contains('\0')) {
        Some(plain) if options.converts_line_ends => Ok(plain.replace("\r\n", "\n").into()),
        Some(plain) => Ok(plain.into()),
        None => Err(SqlError::new(
            sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
            "invalid byte sequence for encoding \"UTF8\"",
        )),
    }
}

/// The packets inside an encrypted one.
fn open(tag: u8, body: &[u8], cipher: &Cipher, ctx: &EvalContext<'_>) -> Result<Vec<u8>> {
    let size = cipher.block_bytes();
    if tag == packets::ENCRYPTED {
        let (encrypted, rest) = body.split_at_checked(size + 2).ok_or_else(corrupt)?;
        let (mut prefix, mut rest) = (encrypted.to_vec(), rest.to_vec());
        cipher.apply(Mode::Cfb, Direction::Decrypt, &[], &mut prefix, ctx)?;
        cipher.apply(Mode::Cfb, Direction::Decrypt, &encrypted[2..], &mut rest, ctx)?;
        let is_repeated = prefix[size - 2..size].ct_eq(&prefix[size..]).to_bool();
        return if is_repeated { Ok(rest) } else { Err(corrupt()) };
    }
    let mut data = body.strip_prefix(&[1_u8]).ok_or_else(corrupt)?.to_vec();
    cipher.apply(Mode::Cfb, Direction::Decrypt, &[], &mut data, ctx)?;
    let (hashed, hash) = data.split_last_chunk::<20>().ok_or_else(corrupt)?;
    if detection_code(hashed, ctx)?.ct_ne(hash).to_bool() {
        return Err(corrupt());
    }
    let inner = hashed.strip_suffix(&HASH_HEADER).and_then(|own| own.get(size + 2..));
    let length = inner.ok_or_else(corrupt)?.len();
    data.drain(..size + 2);
    data.truncate(length);
    Ok(data)
}

fn detection_code(data: &[u8], ctx: &EvalContext<'_>) -> Result<[u8; 20]> {
    let mut hash = Sha1::new();
    for chunk in data.chunks(CHUNK_BYTES) {
        ctx.charge(chunk.len())?;
        hash.update(chunk);
    }
    Ok(hash.finalize().into())
}

fn only_packet<'a>(data: &'a [u8], ctx: &EvalContext<'_>) -> Result<(u8, Cow<'a, [u8]>)> {
    let mut reader = Reader(data);
    let first = reader.packet(ctx)?;
    first.filter(|_| reader.0.is_empty()).ok_or_else(corrupt)
}
