//! Block ciphers behind one interface, and the modes ECB, CBC and CFB.

use super::failure;
use crate::context::EvalContext;
use crate::error::Result;
use crate::work::STEP;
use aes::cipher::{Block, BlockCipherDecrypt, BlockCipherEncrypt, BlockSizeUser, KeyInit};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Algorithm {
    Aes,
    Blowfish,
    Cast5,
    Des,
    TripleDes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Ecb,
    Cbc,
    /// With feedback of whole blocks.
    Cfb,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Encrypt,
    Decrypt,
}

pub(super) struct Cipher(Box<dyn Keyed>);

impl Cipher {
    /// A key that is too long is cut, and one that is too short is filled with zeros.
    pub fn new(algorithm: Algorithm, key: &[u8]) -> Result<Self> {
        let sized = |length: usize| {
            let mut sized = key[..key.len().min(length)].to_vec();
            sized.resize(length, 0);
            sized
        };
        match (algorithm, key.len()) {
            (Algorithm::Aes, ..=16) => Self::of::<aes::Aes128>(&sized(16)),
            (Algorithm::Aes, 17..=24) => Self::of::<aes::Aes192>(&sized(24)),
            (Algorithm::Aes, _) => Self::of::<aes::Aes256>(&sized(32)),
            // Blowfish cycles through its key, so a repeated key is the same key.
            (Algorithm::Blowfish, ..=3) => Self::of::<blowfish::Blowfish>(&key.repeat(4)),
            (Algorithm::Blowfish, length) => Self::of::<blowfish::Blowfish>(&sized(length.min(56))),
            (Algorithm::Cast5, length) => Self::of::<cast5::Cast5>(&sized(length.clamp(5, 16))),
            (Algorithm::Des, _) => Self::of::<des::Des>(&sized(8)),
            (Algorithm::TripleDes, _) => Self::of::<des::TdesEde3>(&sized(24)),
        }
    }

    fn of<C: Keyed + KeyInit + 'static>(key: &[u8]) -> Result<Self> {
        let keyed = C::new_from_slice(key).map_err(|_| failure("Cipher cannot be initialized"))?;
        Ok(Self(Box::new(keyed)))
    }

    /// The cipher that OpenPGP knows by this number.
    pub fn numbered(number: u8, key: &[u8]) -> Result<Self> {
        Self::new(numbered(number)?.0, key)
    }

    pub fn block_bytes(&self) -> usize {
        self.0.block_bytes()
    }

    /// Transforms `data`, which consists of whole blocks unless the mode is CFB. `iv` is cut or filled with zeros.
    pub fn apply(
        &self,
        mode: Mode,
        direction: Direction,
        iv: &[u8],
        data: &mut [u8],
        ctx: &EvalContext<'_>,
    ) -> Result<()> {
        let size = self.block_bytes();
        let mut previous = iv[..iv.len().min(size)].to_vec();
        previous.resize(size, 0);
        let mut input = vec![0; size];
        for block in data.chunks_mut(size) {
            ctx.charge(4 * STEP)?;
            let length = block.len();
            input[..length].copy_from_slice(block);
            match (mode, direction) {
                (Mode::Ecb, _) => self.0.transform(direction, block),
                (Mode::Cbc, Direction::Encrypt) => {
                    xor(block, &previous);
                    self.0.transform(direction, block);
                }
                (Mode::Cbc, Direction::Decrypt) => {
                    self.0.transform(direction, block);
                    xor(block, &previous);
                }
                (Mode::Cfb, _) => {
                    self.0.transform(Direction::Encrypt, &mut previous);
                    xor(block, &previous);
                }
            }
            let encrypted: &[u8] = match direction {
                Direction::Encrypt => block,
                Direction::Decrypt => &input[..length],
            };
            previous[..length].copy_from_slice(encrypted);
        }
        Ok(())
    }
}

/// The algorithm and the bytes of its key (RFC 4880, section 9.2).
pub(super) fn numbered(number: u8) -> Result<(Algorithm, usize)> {
    Ok(match number {
        2 => (Algorithm::TripleDes, 24),
        3 => (Algorithm::Cast5, 16),
        4 => (Algorithm::Blowfish, 16),
        7 => (Algorithm::Aes, 16),
        8 => (Algorithm::Aes, 24),
        9 => (Algorithm::Aes, 32),
        _ => return Err(failure("Unsupported cipher algorithm")),
    })
}

trait Keyed {
    fn block_bytes(&self) -> usize;
    fn transform(&self, direction: Direction, block: &mut [u8]);
}

impl<C: BlockCipherEncrypt + BlockCipherDecrypt> Keyed for C {
    fn block_bytes(&self) -> usize {
        <C as BlockSizeUser>::block_size()
    }

    fn transform(&self, direction: Direction, block: &mut [u8]) {
        let mut own = Block::<C>::default();
        own.copy_from_slice(block);
        match direction {
            Direction::Encrypt => self.encrypt_block(&mut own),
            Direction::Decrypt => self.decrypt_block(&mut own),
        }
        block.copy_from_slice(&own);
    }
}

fn xor(block: &mut [u8], with: &[u8]) {
    block.iter_mut().zip(with).for_each(|(own, other)| *own ^= other);
}
