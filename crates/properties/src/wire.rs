//! What a client sends. The input is read as a start-up packet and as a stream of messages.
//!
//! A verdict on a frame must not depend on how much of it has arrived, and a message that decodes
//! must encode to the same bytes. Binary parameters of Bind are decoded as every type.

use crate::{Target, literals};
use frontend::{BadFrame, Formats, Message, StartupPacket, Target as Described};

pub const TARGET: Target = Target { name: "wire", check, seeds, dictionary };

const BODY_BYTES_MAX: usize = 20_000;

pub fn check(input: &[u8]) {
    if let Some(packet) = frame(input, frontend::startup_bytes) {
        check_startup(&packet[4..]);
    }
    let mut rest = input;
    while let Some(message) = frame(rest, |bytes| frontend::frame_bytes(bytes, BODY_BYTES_MAX)) {
        check_message(message[0], &message[5..]);
        rest = &rest[message.len()..];
    }
    // Without a length in the way, mutations reach more of a message's body.
    if let Some((tag, body)) = input.split_first() {
        check_message(*tag, body);
    }
}

/// The frame that begins `input`, if it is valid and complete.
fn frame(input: &[u8], size: impl Fn(&[u8]) -> Result<Option<usize>, BadFrame>) -> Option<&[u8]> {
    let verdict = size(input);
    for arrived in 0..input.len().min(8) {
        let early = size(&input[..arrived]);
        assert!(early == verdict || (early == Ok(None) && arrived < 5), "{early:?}, {verdict:?}");
    }
    let bytes = verdict.ok()??;
    assert!((5..=BODY_BYTES_MAX + 5).contains(&bytes), "a frame of {bytes} bytes");
    input.get(..bytes)
}

fn check_startup(body: &[u8]) {
    if let Ok(StartupPacket::Startup { version, parameters }) = frontend::decode_startup(body) {
        let pairs = parameters.iter().flat_map(|(name, value)| [string(name), string(value)]);
        let pairs = pairs.collect::<Vec<_>>().concat();
        assert_eq!([&version.to_be_bytes(), &pairs[..], &[0]].concat(), body);
    }
}

fn check_message(tag: u8, body: &[u8]) {
    let Ok(message) = frontend::decode(tag, body) else { return };
    if let Some(encoded) = encode(&message) {
        assert_eq!(encoded, body, "{message:?}");
    }
    if let Message::Bind(bind) = message {
        for (index, value) in bind.parameters().enumerate().take(4) {
            if let Some(value) = value.filter(|_| bind.parameter_formats.is_binary(index)) {
                literals::TYPES.iter().for_each(|ty| literals::check_binary(ty, value));
            }
        }
    }
}

/// A message's body; `None` for kinds whose bodies the decoder does not look into.
fn encode(message: &Message<'_>) -> Option<Vec<u8>> {
    let count = |count: usize| (count as u16).to_be_bytes().to_vec();
    let formats = |codes: Formats<'_>| [&count(codes.count()), codes.as_bytes()].concat();
    let parts = match message {
        Message::Query(text) | Message::CopyFail(text) => vec![string(text)],
        Message::Parse { name, sql, types } => {
            let oids = types.iter().flat_map(u32::to_be_bytes).collect();
            vec![string(name), string(sql), count(types.iter().count()), oids]
        }
        Message::Bind(bind) => vec![
            string(bind.portal),
            string(bind.statement),
            formats(bind.parameter_formats),
            count(bind.parameter_count()),
            bind.parameters().flat_map(value).collect(),
            formats(bind.result_formats),
        ],
        Message::Describe { target, name } | Message::Close { target, name } => {
            vec![vec![if *target == Described::Portal { b'P' } else { b'S' }], string(name)]
        }
        Message::Execute { portal, rows_max } => {
            vec![string(portal), rows_max.to_be_bytes().into()]
        }
        Message::Flush | Message::Sync | Message::CopyDone | Message::Terminate => Vec::new(),
        Message::FunctionCall { function, arguments } => vec![
            function.to_be_bytes().into(),
            formats(arguments.parameter_formats),
            count(arguments.parameter_count()),
            arguments.parameters().flat_map(value).collect(),
            arguments.result_formats.as_bytes().into(),
        ],
        Message::CopyData | Message::Password => return None,
    };
    Some(parts.concat())
}

fn string(text: &str) -> Vec<u8> {
    [text.as_bytes(), &[0]].concat()
}

fn value(value: Option<&[u8]>) -> Vec<u8> {
    let length = value.map_or(-1, |bytes| bytes.len() as i32);
    [&length.to_be_bytes(), value.unwrap_or_default()].concat()
}

fn seeds() -> Vec<Vec<u8>> {
    let packet = |body: &[u8]| [&(body.len() as u32 + 4).to_be_bytes(), body].concat();
    let message = |bytes: &[u8]| [&bytes[..1], &packet(&bytes[1..])].concat();
    let mut unframed: Vec<Vec<u8>> = [
        &b"Qselect 1\0"[..],
        b"Ps\0select $1\0\0\x01\0\0\0\x17",
        b"Bp\0s\0\0\0\0\x02\0\0\0\x017\xff\xff\xff\xff\0\x02\0\0\0\x01",
        b"DSs\0",
        b"Ep\0\0\0\0\x05",
        b"CPp\0",
        b"d1\ta\n",
        b"fno more\0",
        b"c",
        b"H",
        b"S",
        b"X",
    ]
    .map(Vec::from)
    .into();
    let mut seeds = vec![
        unframed.iter().flat_map(|bytes| message(bytes)).collect(),
        packet(b"\0\x03\0\0user\0shanghai\0options\0-c a=b\0\0"),
        packet(b"\x04\xd2\x16\x2e\0\0\0\x01\0\0\0\x02"),
        packet(b"\x04\xd2\x16\x2f"),
    ];
    for bytes in literals::binary_samples() {
        unframed.push([b"B\0\0\0\x01\0\x01\0\x01", &value(Some(&bytes))[..], b"\0\0"].concat());
    }
    seeds.extend(unframed.iter().map(|bytes| message(bytes)));
    seeds.extend(unframed);
    seeds
}

fn dictionary() -> Vec<Vec<u8>> {
    let numbers = [0, 1, 4, 6, 23, 25, 1700, 2249, 10_005, -1, -2, i32::MAX, i32::MIN];
    numbers.map(|number| number.to_be_bytes().to_vec()).into()
}
