//! Arithmetic modulo a key's public modulus, by `crypto-bigint`. Its time depends on the lengths of the numbers, and
//! not on their values. Numbers enter and leave as bytes, most significant first.

use super::failure;
use crypto_bigint::BoxedUint;
use crypto_bigint::modular::{BoxedMontyForm, BoxedMontyParams};
use expr::{EvalContext, Result};
use zeroize::Zeroizing;

/// The work between two checks for cancellation, as bytes of the exponent times the square of the modulus' bytes. It is
/// one whole exponentiation at 4,096 bits.
const STEP_WORK: usize = 512 * 512 * 512;

pub(super) struct Modulus {
    params: BoxedMontyParams,
    pub bytes: usize,
}

impl Modulus {
    pub fn new(value: &BoxedUint) -> Result<Self> {
        let odd = value.to_odd().into_option().ok_or_else(|| failure("Corrupt key packet"))?;
        let bytes = value.bit_width().div_ceil(8) as usize;
        Ok(Self { params: BoxedMontyParams::new(odd), bytes })
    }

    pub fn reduce(&self, value: &[u8]) -> BoxedMontyForm {
        BoxedMontyForm::new(integer(value).rem(self.params.modulus().as_nz_ref()), &self.params)
    }

    /// As many bytes as the modulus has.
    pub fn encode(&self, value: &BoxedMontyForm) -> Vec<u8> {
        let all = Zeroizing::new(value.retrieve().to_be_bytes());
        all[all.len() - self.bytes..].to_vec()
    }

    /// Applies the exponent in parts, because one call into the library takes seconds with the largest keys.
    pub fn pow(
        &self,
        base: &[u8],
        exponent: &[u8],
        ctx: &EvalContext<'_>,
    ) -> Result<BoxedMontyForm> {
        let (base, work_per_byte) = (self.reduce(base), self.bytes * self.bytes);
        let mut power = BoxedMontyForm::one(&self.params);
        for (index, part) in exponent.chunks(STEP_WORK / work_per_byte).enumerate() {
            ctx.charge(part.len() * work_per_byte)?;
            if index > 0 {
                power = (0..8 * part.len()).fold(power, |power, _| power.square());
            }
            power = power.mul(&base.pow(&Zeroizing::new(integer(part))));
        }
        Ok(power)
    }
}

pub(super) fn integer(bytes: &[u8]) -> BoxedUint {
    BoxedUint::from_be_slice_truncated(bytes, 8 * bytes.len().max(1) as u32)
}
