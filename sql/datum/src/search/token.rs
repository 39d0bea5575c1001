//! The kinds of tokens, numbered as `ts_token_type` shows them.

use super::{Config, Dictionary};

macro_rules! kinds {
    ($($kind:ident $alias:literal $description:literal)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum TokenKind { $($kind),* }

        impl TokenKind {
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Its alias and its description.
            pub fn names(self) -> [&'static str; 2] {
                match self { $(Self::$kind => [$alias, $description]),* }
            }
        }
    };
}

kinds! {
    AsciiWord "asciiword" "Word, all ASCII"
    Word "word" "Word, all letters"
    NumWord "numword" "Word, letters and digits"
    Email "email" "Email address"
    Url "url" "URL"
    Host "host" "Host"
    Scientific "sfloat" "Scientific notation"
    Version "version" "Version number"
    NumPart "hword_numpart" "Hyphenated word part, letters and digits"
    Part "hword_part" "Hyphenated word part, all letters"
    AsciiPart "hword_asciipart" "Hyphenated word part, all ASCII"
    Blank "blank" "Space symbols"
    Tag "tag" "XML tag"
    Protocol "protocol" "Protocol head"
    NumHyphenated "numhword" "Hyphenated word, letters and digits"
    AsciiHyphenated "asciihword" "Hyphenated word, all ASCII"
    Hyphenated "hword" "Hyphenated word, all letters"
    UrlPath "url_path" "URL path"
    File "file" "File or path name"
    Decimal "float" "Decimal notation"
    Signed "int" "Signed integer"
    Unsigned "uint" "Unsigned integer"
    Entity "entity" "XML entity"
}

impl TokenKind {
    pub fn id(self) -> i32 {
        self as i32 + 1
    }

    pub fn from_id(id: i32) -> Option<Self> {
        Self::ALL.get(usize::try_from(id).ok()?.checked_sub(1)?).copied()
    }

    /// `None` for tokens that are not indexed.
    pub fn dictionary(self, config: Config) -> Option<Dictionary> {
        match self {
            Self::Blank | Self::Tag | Self::Protocol | Self::Entity => None,
            Self::AsciiWord | Self::AsciiPart | Self::AsciiHyphenated => {
                Some(config.dictionary(true))
            }
            Self::Word | Self::Part | Self::Hyphenated => Some(config.dictionary(false)),
            _ => Some(Dictionary::Simple),
        }
    }

    /// Whether the following tokens repeat its text in parts.
    pub fn is_compound(self) -> bool {
        matches!(self, Self::Url | Self::NumHyphenated | Self::AsciiHyphenated | Self::Hyphenated)
    }
}
