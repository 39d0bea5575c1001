//! Block ciphers behind one interface, and the modes ECB, CBC and CFB.

use super::{CHUNK_BYTES, failure};
use aes::cipher::{
    Block, BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt as _, BlockModeEncrypt as _,
    BlockSizeUser, InnerIvInit as _, KeyInit,
};
use expr::{EvalContext, Result};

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
        let mut transform = self.0.start(mode, direction, iv);
        for chunk in data.chunks_mut(CHUNK_BYTES) {
            ctx.charge(2 * chunk.len())?;
            transform(chunk);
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

/// Encrypts or decrypts the next part of the data in place.
type Transform<'a> = Box<dyn FnMut(&mut [u8]) + 'a>;

trait Keyed {
    fn block_bytes(&self) -> usize;
    fn start(&self, mode: Mode, direction: Direction, iv: &[u8]) -> Transform<'_>;
}

impl<C: BlockCipherEncrypt + BlockCipherDecrypt> Keyed for C {
    fn block_bytes(&self) -> usize {
        <C as BlockSizeUser>::block_size()
    }

    fn start(&self, mode: Mode, direction: Direction, iv: &[u8]) -> Transform<'_> {
        let iv = Block::<C>::from_fn(|at| iv.get(at).copied().unwrap_or(0));
        match (mode, direction) {
            (Mode::Ecb, Direction::Encrypt) => {
                by_block::<C>(move |block| self.encrypt_block(block))
            }
            (Mode::Ecb, Direction::Decrypt) => {
                by_block::<C>(move |block| self.decrypt_block(block))
            }
            (Mode::Cbc, Direction::Encrypt) => {
                let mut state = cbc::Encryptor::<&C>::inner_iv_init(self, &iv);
                by_block::<C>(move |block| state.encrypt_block(block))
            }
            (Mode::Cbc, Direction::Decrypt) => {
                let mut state = cbc::Decryptor::<&C>::inner_iv_init(self, &iv);
                by_block::<C>(move |block| state.decrypt_block(block))
            }
            (Mode::Cfb, Direction::Encrypt) => {
                let mut state = cfb_mode::BufEncryptor::<&C>::inner_iv_init(self, &iv);
                Box::new(move |data| state.encrypt(data))
            }
            (Mode::Cfb, Direction::Decrypt) => {
                let mut state = cfb_mode::BufDecryptor::<&C>::inner_iv_init(self, &iv);
                Box::new(move |data| state.decrypt(data))
            }
        }
    }
}

fn by_block<'a, C: BlockSizeUser + 'a>(
    mut transform: impl FnMut(&mut Block<C>) + 'a,
) -> Transform<'a> {
    Box::new(move |data| {
        Block::<C>::slice_as_chunks_mut(data).0.iter_mut().for_each(&mut transform)
    })
}
