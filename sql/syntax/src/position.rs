//! Byte offsets as the character positions that the protocol reports, in constant time for each.

/// Bytes between two remembered counts.
const BLOCK_BYTES: usize = 128;

pub struct Positions<'a> {
    text: &'a [u8],
    /// Characters before each block; empty if the text is ASCII.
    before_block: Vec<u32>,
}

impl<'a> Positions<'a> {
    pub fn new(text: &'a str) -> Self {
        let mut before_block = Vec::new();
        if !text.is_ascii() {
            let mut count = 0;
            before_block.push(count);
            for block in text.as_bytes().chunks(BLOCK_BYTES) {
                count += characters(block);
                before_block.push(count);
            }
        }
        Self { text: text.as_bytes(), before_block }
    }

    /// The position of the character at `byte`, counted from one.
    pub fn of(&self, byte: usize) -> u32 {
        let byte = byte.min(self.text.len());
        let block = byte / BLOCK_BYTES;
        1 + match self.before_block.get(block) {
            Some(before) => before + characters(&self.text[block * BLOCK_BYTES..byte]),
            None => byte as u32,
        }
    }
}

/// Characters that begin in `bytes`: every byte of UTF-8 but those of the form `10xxxxxx` begins one.
fn characters(bytes: &[u8]) -> u32 {
    bytes.iter().filter(|byte| *byte & 0xc0 != 0x80).count() as u32
}
