//! The packets that a client sends before it has a session. Each begins with a 32-bit code.

use crate::{Body, Malformed};

const CANCEL_REQUEST: u32 = 80_877_102;
const SSL_REQUEST: u32 = 80_877_103;
const GSSENC_REQUEST: u32 = 80_877_104;

#[derive(Debug, PartialEq, Eq)]
pub enum StartupPacket<'a> {
    /// StartupMessage of protocol 3.x; the major version is in the upper 16 bits.
    Startup {
        version: u32,
        parameters: Vec<(&'a str, &'a str)>,
    },
    Cancel {
        pid: i32,
        secret: i32,
    },
    Ssl,
    GssEncryption,
    /// A version of the protocol whose packets we cannot read.
    OtherVersion(u32),
}

/// Decodes a packet without its length.
pub fn decode_startup(body: &[u8]) -> Result<StartupPacket<'_>, Malformed> {
    let mut body = Body { rest: body };
    Ok(match body.i32()? as u32 {
        SSL_REQUEST => StartupPacket::Ssl,
        GSSENC_REQUEST => StartupPacket::GssEncryption,
        CANCEL_REQUEST => StartupPacket::Cancel { pid: body.i32()?, secret: body.i32()? },
        version if version >> 16 == 3 => {
            let mut parameters = Vec::new();
            while body.rest != [0] {
                let (name, value) = (body.string()?, body.string()?);
                if name.is_empty() {
                    return Err(Malformed::TrailingBytes);
                }
                parameters.push((name, value));
            }
            StartupPacket::Startup { version, parameters }
        }
        version => StartupPacket::OtherVersion(version),
    })
}
