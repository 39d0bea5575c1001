//! Character encodings of clients and of COPY files. Everything inside the server is UTF-8.
//!
//! The character tables are those of `encoding_rs`, which follows the web's Encoding Standard.
//! That standard has no ISO 8859-1 or 8859-9, and fills the gaps of the Windows code pages with
//! control characters; [`upper_half`] undoes both. In every encoding here a byte below 0x80 that
//! begins a character is ASCII.
//! <https://www.postgresql.org/docs/15/multibyte.html>

use crate::{Result, SqlType};
use Form::{CodePage, DoubleByte, Euc, Iso, Unconverted, Unsupported};
use encoding_rs as web;
use sql_error::{SqlError, sqlstate};
use std::borrow::Cow;
use std::sync::OnceLock;

/// One of PostgreSQL's encodings, by its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding(u8);

#[derive(Clone, Copy)]
enum Form {
    /// UTF8, and SQL_ASCII, which means "do not convert".
    Unconverted,
    /// One byte per character; 0x80 to 0x9f are control characters.
    Iso(&'static web::Encoding),
    /// One byte per character, without such control characters.
    CodePage(&'static web::Encoding),
    /// All bytes of a longer character are above 0xa0, except for EUC_JP's two prefixes.
    Euc(&'static web::Encoding),
    /// The later bytes of a character may look like ASCII.
    DoubleByte(&'static web::Encoding),
    Unsupported,
}

/// The name and its aliases, the bytes of the longest character, and how to convert.
static ENCODINGS: [(&str, u8, Form); 42] = [
    ("SQL_ASCII", 1, Unconverted),
    ("EUC_JP", 3, Euc(&web::EUC_JP_INIT)),
    ("EUC_CN", 3, Euc(&web::GBK_INIT)),
    ("EUC_KR", 3, Euc(&web::EUC_KR_INIT)),
    ("EUC_TW", 4, Unsupported),
    ("EUC_JIS_2004", 3, Unsupported),
    ("UTF8 unicode", 4, Unconverted),
    ("MULE_INTERNAL", 4, Unsupported),
    ("LATIN1 iso88591", 1, Iso(&web::WINDOWS_1252_INIT)),
    ("LATIN2 iso88592", 1, Iso(&web::ISO_8859_2_INIT)),
    ("LATIN3 iso88593", 1, Iso(&web::ISO_8859_3_INIT)),
    ("LATIN4 iso88594", 1, Iso(&web::ISO_8859_4_INIT)),
    ("LATIN5 iso88599", 1, Iso(&web::WINDOWS_1254_INIT)),
    ("LATIN6 iso885910", 1, Iso(&web::ISO_8859_10_INIT)),
    ("LATIN7 iso885913", 1, Iso(&web::ISO_8859_13_INIT)),
    ("LATIN8 iso885914", 1, Iso(&web::ISO_8859_14_INIT)),
    ("LATIN9 iso885915", 1, Iso(&web::ISO_8859_15_INIT)),
    ("LATIN10 iso885916", 1, Iso(&web::ISO_8859_16_INIT)),
    ("WIN1256 windows1256", 1, CodePage(&web::WINDOWS_1256_INIT)),
    ("WIN1258 windows1258 abc tcvn tcvn5712 vscii", 1, CodePage(&web::WINDOWS_1258_INIT)),
    ("WIN866 windows866 alt", 1, CodePage(&web::IBM866_INIT)),
    ("WIN874 windows874", 1, CodePage(&web::WINDOWS_874_INIT)),
    ("KOI8R koi8", 1, CodePage(&web::KOI8_R_INIT)),
    ("WIN1251 windows1251 win", 1, CodePage(&web::WINDOWS_1251_INIT)),
    ("WIN1252 windows1252", 1, CodePage(&web::WINDOWS_1252_INIT)),
    ("ISO_8859_5", 1, Iso(&web::ISO_8859_5_INIT)),
    ("ISO_8859_6", 1, Iso(&web::ISO_8859_6_INIT)),
    ("ISO_8859_7", 1, Iso(&web::ISO_8859_7_INIT)),
    ("ISO_8859_8", 1, Iso(&web::ISO_8859_8_INIT)),
    ("WIN1250 windows1250", 1, CodePage(&web::WINDOWS_1250_INIT)),
    ("WIN1253 windows1253", 1, CodePage(&web::WINDOWS_1253_INIT)),
    ("WIN1254 windows1254", 1, CodePage(&web::WINDOWS_1254_INIT)),
    ("WIN1255 windows1255", 1, CodePage(&web::WINDOWS_1255_INIT)),
    ("WIN1257 windows1257", 1, CodePage(&web::WINDOWS_1257_INIT)),
    ("KOI8U", 1, CodePage(&web::KOI8_U_INIT)),
    ("SJIS mskanji shiftjis win932 windows932", 2, DoubleByte(&web::SHIFT_JIS_INIT)),
    ("BIG5 win950 windows950", 2, DoubleByte(&web::BIG5_INIT)),
    ("GBK win936 windows936", 2, DoubleByte(&web::GBK_INIT)),
    ("UHC win949 windows949", 2, DoubleByte(&web::EUC_KR_INIT)),
    ("GB18030", 4, DoubleByte(&web::GB18030_INIT)),
    ("JOHAB", 3, Unsupported),
    ("SHIFT_JIS_2004", 2, Unsupported),
];

impl Default for Encoding {
    fn default() -> Self {
        Self::UTF8
    }
}

impl Encoding {
    pub const SQL_ASCII: Self = Self(0);
    pub const UTF8: Self = Self(6);

    /// By name or alias. Case and punctuation do not count.
    pub fn named(name: &str) -> Option<Self> {
        fn plain(name: &str) -> impl Iterator<Item = u8> {
            name.bytes().filter(u8::is_ascii_alphanumeric).map(|byte| byte.to_ascii_lowercase())
        }
        let is_it = |names: &str| names.split(' ').any(|known| plain(known).eq(plain(name)));
        (0..).zip(&ENCODINGS).find(|(_, (names, ..))| is_it(names)).map(|(number, _)| Self(number))
    }

    pub fn numbered(number: i32) -> Option<Self> {
        u8::try_from(number).ok().filter(|number| usize::from(*number) < ENCODINGS.len()).map(Self)
    }

    pub fn number(self) -> i32 {
        self.0.into()
    }

    pub fn name(self) -> &'static str {
        let names = ENCODINGS[usize::from(self.0)].0;
        names.split_once(' ').map_or(names, |(name, _)| name)
    }

    pub fn character_bytes_max(self) -> u8 {
        ENCODINGS[usize::from(self.0)].1
    }

    /// Whether its bytes differ from the server's.
    #[inline]
    pub fn needs_conversion(self) -> bool {
        self != Self::UTF8 && self != Self::SQL_ASCII
    }

    /// # Errors
    /// 0A000 if there is no table to convert it with.
    pub fn supported(self) -> Result<Self> {
        match self.form() {
            Unsupported => Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("encoding \"{}\" is not supported", self.name()),
            )),
            _ => Ok(self),
        }
    }

    /// Converts `bytes` to UTF-8. Bytes that need no conversion are not checked.
    ///
    /// # Errors
    /// 22021 for bytes that are no character, 22P05 for a character that Unicode lacks.
    pub fn decode(self, bytes: &[u8]) -> Result<Cow<'_, [u8]>> {
        if !self.needs_conversion() || bytes.is_ascii() {
            return Ok(Cow::Borrowed(bytes));
        }
        let mut out = Vec::with_capacity(bytes.len() + bytes.len() / 2);
        match self.decode_part(bytes, &mut out)? {
            [] => Ok(Cow::Owned(out)),
            incomplete => Err(self.invalid(incomplete)),
        }
    }

    /// Appends `bytes` as UTF-8, and returns the beginning of a character that they end with.
    ///
    /// # Errors
    /// As [`decode`](Self::decode). What precedes the error has been appended.
    pub fn decode_part<'a>(self, mut bytes: &'a [u8], out: &mut Vec<u8>) -> Result<&'a [u8]> {
        loop {
            let (ascii, rest) = bytes.split_at(web::Encoding::ascii_valid_up_to(bytes));
            out.extend_from_slice(ascii);
            let Some((character, rest)) = rest.split_at_checked(self.character_bytes(rest)) else {
                return Ok(rest);
            };
            match self.form() {
                Unconverted => out.extend_from_slice(character),
                Iso(_) | CodePage(_) => {
                    let found = upper_half(self)[usize::from(character[0] & 0x7f)];
                    let found = found.ok_or_else(|| untranslatable(character, self, Self::UTF8))?;
                    out.extend_from_slice(found.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ if !self.is_well_formed(character) => return Err(self.invalid(character)),
                Euc(table) | DoubleByte(table) => {
                    let found =
                        table.decode_without_bom_handling_and_without_replacement(character);
                    let found = found.ok_or_else(|| untranslatable(character, self, Self::UTF8))?;
                    out.extend_from_slice(found.as_bytes());
                }
                Unsupported => _ = self.supported()?,
            }
            bytes = rest;
        }
    }

    /// Converts UTF-8 to this encoding.
    ///
    /// # Errors
    /// 22P05 for a character that this encoding lacks.
    pub fn encode(self, utf8: &[u8]) -> Result<Cow<'_, [u8]>> {
        if !self.needs_conversion() || utf8.is_ascii() {
            return Ok(Cow::Borrowed(utf8));
        }
        let mut out = Vec::with_capacity(utf8.len());
        for c in crate::reader::text_of(utf8)?.chars() {
            if !self.push(c, &mut out) {
                return Err(untranslatable(c.to_string().as_bytes(), Self::UTF8, self));
            }
        }
        Ok(Cow::Owned(out))
    }

    /// Appends `text`, with a question mark for each character that this encoding lacks.
    pub fn encode_lossy(self, text: &str, out: &mut Vec<u8>) {
        if !self.needs_conversion() {
            return out.extend_from_slice(text.as_bytes());
        }
        for c in text.chars() {
            if !self.push(c, out) {
                out.push(b'?');
            }
        }
    }

    /// [`decode`](Self::decode) for the texts within a value in binary form.
    ///
    /// # Errors
    /// As `decode`.
    pub fn decode_binary<'a>(self, ty: &SqlType, value: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        match self.needs_conversion() {
            true => convert_binary(ty, value, &|text| self.decode(text), 0),
            false => Ok(Cow::Borrowed(value)),
        }
    }

    /// [`encode`](Self::encode) for the texts within a value in binary form.
    ///
    /// # Errors
    /// As `encode`.
    pub fn encode_binary<'a>(self, ty: &SqlType, value: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        match self.needs_conversion() {
            true => convert_binary(ty, value, &|text| self.encode(text), 0),
            false => Ok(Cow::Borrowed(value)),
        }
    }

    /// Converts the UTF-8 from `start` to the end of `buffer` in place. `binary`: the type whose
    /// binary form it is; `None` for plain text.
    ///
    /// # Errors
    /// As [`encode`](Self::encode).
    pub fn encode_from(
        self,
        buffer: &mut Vec<u8>,
        start: usize,
        binary: Option<&SqlType>,
    ) -> Result<()> {
        let converted = match binary {
            Some(ty) => self.encode_binary(ty, &buffer[start..])?,
            None => self.encode(&buffer[start..])?,
        };
        if let Cow::Owned(converted) = converted {
            buffer.truncate(start);
            buffer.extend_from_slice(&converted);
        }
        Ok(())
    }

    fn form(self) -> Form {
        ENCODINGS[usize::from(self.0)].2
    }

    /// The length of the character that begins `bytes`, which is not ASCII.
    fn character_bytes(self, bytes: &[u8]) -> usize {
        match (self.form(), bytes) {
            (Euc(table), [0x8f, ..]) if table == web::EUC_JP => 3,
            (DoubleByte(table), [0xa1..=0xdf, ..]) if table == web::SHIFT_JIS => 1,
            (DoubleByte(table), [_, b'0'..=b'9', ..]) if table == web::GB18030 => 4,
            (Euc(_) | DoubleByte(_), _) => 2,
            _ => 1,
        }
    }

    fn is_well_formed(self, character: &[u8]) -> bool {
        let is_high = |byte: &u8| (0xa1..=0xfe).contains(byte);
        match (self.form(), character) {
            (Euc(table), [0x8e | 0x8f, rest @ ..]) if table == web::EUC_JP => {
                rest.iter().all(is_high)
            }
            (Euc(_), _) => character.iter().all(is_high),
            // Alone, 0x80 is a character to `encoding_rs`, but not to PostgreSQL.
            (_, [0x81..=0xfe, rest @ ..]) => rest.iter().all(|byte| (0x30..=0xfe).contains(byte)),
            _ => false,
        }
    }

    /// Appends `c`, if this encoding has it.
    fn push(self, c: char, out: &mut Vec<u8>) -> bool {
        let mut buffer = [0; 4];
        let text = &*c.encode_utf8(&mut buffer);
        match self.form() {
            _ if c.is_ascii() => out.extend_from_slice(text.as_bytes()),
            Unconverted => out.extend_from_slice(text.as_bytes()),
            Iso(_) | CodePage(_) => {
                let found = (0x80..=0xff).zip(upper_half(self)).find(|(_, own)| **own == Some(c));
                let Some((byte, _)) = found else { return false };
                out.push(byte);
            }
            Euc(table) | DoubleByte(table) => {
                let (bytes, _, is_missing) = table.encode(text);
                if is_missing || matches!(self.form(), Euc(_)) && !self.is_well_formed(&bytes) {
                    return false;
                }
                out.extend_from_slice(&bytes);
            }
            Unsupported => return false,
        }
        true
    }

    fn invalid(self, bytes: &[u8]) -> SqlError {
        let message =
            format!("invalid byte sequence for encoding \"{}\": {}", self.name(), shown(bytes));
        SqlError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, message)
    }
}

/// The characters of the bytes 0x80 to 0xff in an encoding of one byte per character.
fn upper_half(encoding: Encoding) -> &'static [Option<char>; 128] {
    static TABLES: [OnceLock<[Option<char>; 128]>; 42] = [const { OnceLock::new() }; 42];
    let look_up = |table: &'static web::Encoding, byte: u8| {
        table.decode_without_bom_handling_and_without_replacement(&[byte])?.chars().next()
    };
    let character = |byte: u8| match (encoding.form(), byte) {
        (Iso(_), 0x80..=0x9f) => Some(char::from(byte)),
        (Iso(table), _) => look_up(table, byte),
        // The Encoding Standard has later additions in these three places.
        (CodePage(table), 0xae | 0xbe) if table == web::KOI8_U => look_up(web::KOI8_R, byte),
        (CodePage(table), 0xca) if table == web::WINDOWS_1255 => None,
        (CodePage(table), _) => look_up(table, byte).filter(|c| !c.is_control()),
        _ => None,
    };
    TABLES[usize::from(encoding.0)].get_or_init(|| {
        let mut table = [None; 128];
        (0x80..=0xff).zip(&mut table).for_each(|(byte, slot)| *slot = character(byte));
        table
    })
}

type Conversion<'c> = &'c dyn Fn(&[u8]) -> Result<Cow<'_, [u8]>>;

/// Arrays and records within each other.
const NESTING_MAX: usize = 100;

/// A value that is malformed stays as it is, for `binary::decode` to refuse.
fn convert_binary<'a>(
    ty: &SqlType,
    value: &'a [u8],
    convert: Conversion<'_>,
    depth: usize,
) -> Result<Cow<'a, [u8]>> {
    use SqlType::{Bpchar, Json, Jsonb, Name, Text, Unknown, Varchar};
    if depth > NESTING_MAX {
        return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
    }
    let word = |at: usize| value.get(at..)?.first_chunk().copied().map(u32::from_be_bytes);
    let element = ty.element_type();
    let mut at = match (ty, &element, word(0)) {
        (Text | Varchar | Bpchar | Name | Unknown | Json | Jsonb, ..) => return convert(value),
        _ if ty.is_enum() => return convert(value),
        (_, _, Some(_)) if ty.is_record() => 4,
        (_, Some(_), Some(dimensions)) => 12 + 8 * dimensions as usize,
        _ => return Ok(Cow::Borrowed(value)),
    };
    let Some(header) = value.get(..at) else { return Ok(Cow::Borrowed(value)) };
    let mut out = header.to_vec();
    let mut declared = ty.composite().into_iter().flat_map(|composite| &composite.fields);
    while at < value.len() {
        // A field begins with the OID of its type.
        let (item_type, length_at) = match &element {
            Some(element) => (Some(element.clone()), at),
            None => {
                let declared = declared.next().map(|field| field.ty.clone());
                (declared.or_else(|| word(at).and_then(SqlType::from_oid)), at + 4)
            }
        };
        let Some(length) = word(length_at) else { return Ok(Cow::Borrowed(value)) };
        out.extend_from_slice(&value[at..length_at]);
        at = length_at + 4;
        if length == u32::MAX {
            out.extend_from_slice(&length.to_be_bytes());
            continue;
        }
        let Some(item) = value.get(at..at + length as usize) else {
            return Ok(Cow::Borrowed(value));
        };
        at += item.len();
        let item = match item_type {
            Some(ty) => convert_binary(&ty, item, convert, depth + 1)?,
            None => Cow::Borrowed(item),
        };
        out.extend_from_slice(&u32::try_from(item.len()).unwrap_or(u32::MAX).to_be_bytes());
        out.extend_from_slice(&item);
    }
    Ok(Cow::Owned(out))
}

fn untranslatable(character: &[u8], from: Encoding, to: Encoding) -> SqlError {
    let (bytes, from, to) = (shown(character), from.name(), to.name());
    SqlError::new(
        sqlstate::UNTRANSLATABLE_CHARACTER,
        format!(
            "character with byte sequence {bytes} in encoding \"{from}\" has no equivalent in encoding \"{to}\""
        ),
    )
}

fn shown(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("0x{byte:02x}")).collect::<Vec<_>>().join(" ")
}
