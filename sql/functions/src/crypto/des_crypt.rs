//! The password hashes of `crypt` that build on DES: the traditional one of Unix, and BSDi's extended one.
//!
//! The salt changes the expansion inside each round, so a library's DES cannot compute them. The tables are those of
//! FIPS 46-3, which numbers bits from 1 at the most significant. No branch or memory address in the rounds depends on the
//! password.

use super::crypt::{DIGITS, digit, invalid_salt};
use ctutils::{Choice, CtSelect as _};
use expr::{EvalContext, Result};

const TRADITIONAL_ROUNDS: u32 = 25;
/// One encryption, in the units of `work`.
const ENCRYPTION_UNITS: usize = 4 << 10;

/// `setting` is two digits of salt, or `_`, four digits of rounds and four of salt.
pub(super) fn hash(password: &[u8], setting: &str, ctx: &EvalContext<'_>) -> Result<String> {
    let is_extended = setting.starts_with('_');
    let setting = setting.get(..if is_extended { 9 } else { 2 }).ok_or_else(invalid_salt)?;
    let (rounds, salt) = match is_extended {
        true => (number(&setting.as_bytes()[1..5]), number(&setting.as_bytes()[5..])),
        false => (TRADITIONAL_ROUNDS, number(setting.as_bytes())),
    };
    if rounds == 0 {
        return Err(invalid_salt());
    }
    let mut parts = password.chunks(8).map(|part| {
        u64::from_be_bytes(std::array::from_fn(|at| part.get(at).map_or(0, |byte| byte << 1)))
    });
    let mut key = parts.next().unwrap_or(0);
    // The traditional hash ignores all but the first eight bytes.
    for part in parts.take_while(|_| is_extended) {
        ctx.charge(ENCRYPTION_UNITS)?;
        key = encrypt(key, &schedule(key), 0) ^ part;
    }
    let (keys, swapped) = (schedule(key), u64::from(salt.reverse_bits() >> 8));
    let mut block = 0;
    for _ in 0..rounds {
        ctx.charge(ENCRYPTION_UNITS)?;
        block = encrypt(block, &keys, swapped);
    }
    let digits =
        (0..11).rev().map(|at: u32| digit(((u128::from(block) << 2) >> (6 * at)) as usize));
    Ok(setting.chars().chain(digits).collect())
}

/// Least significant digit first. Other characters count as zero.
fn number(digits: &[u8]) -> u32 {
    let value = |own: &u8| DIGITS.iter().position(|digit| digit == own).unwrap_or(0) as u32;
    digits.iter().rev().fold(0, |number, own| (number << 6) | value(own))
}

fn permute(input: u64, width: u8, table: &[u8]) -> u64 {
    table.iter().fold(0, |out, bit| (out << 1) | ((input >> (width - bit)) & 1))
}

fn schedule(key: u64) -> [u64; 16] {
    let chosen = permute(key, 64, &CHOICE_1);
    let mut halves = [chosen >> 28, chosen & 0xfff_ffff];
    std::array::from_fn(|round| {
        let by = if matches!(round, 0 | 1 | 8 | 15) { 1 } else { 2 };
        halves = halves.map(|half| ((half << by) | (half >> (28 - by))) & 0xfff_ffff);
        permute((halves[0] << 28) | halves[1], 56, &CHOICE_2)
    })
}

/// `swapped` marks the bits that the two halves of the expansion exchange.
fn encrypt(block: u64, keys: &[u64; 16], swapped: u64) -> u64 {
    let block = permute(block, 64, &INITIAL);
    let (mut left, mut right) = (block >> 32, block & 0xffff_ffff);
    for key in keys {
        let wrapped = ((right & 1) << 33) | (right << 1) | (right >> 31);
        let expanded = (0..8).fold(0_u64, |out, at| (out << 6) | ((wrapped >> (28 - 4 * at)) & 63));
        let differing = ((expanded >> 24) ^ expanded) & swapped;
        let input = expanded ^ differing ^ (differing << 24) ^ key;
        let substituted = BOXES
            .iter()
            .enumerate()
            .fold(0_u64, |out, (at, rows)| (out << 4) | substitute(rows, input >> (42 - 6 * at)));
        (left, right) = (right, left ^ permute(substituted, 32, &MIXING));
    }
    // The inverse of the initial permutation.
    let output = (right << 32) | left;
    INITIAL
        .iter()
        .enumerate()
        .fold(0, |out, (at, bit)| out | (((output >> (63 - at)) & 1) << (64 - bit)))
}

/// Looks up the lowest six bits in an S-box. It reads every row, so the cache does not reveal which one they select.
fn substitute(rows: &[u64; 4], bits: u64) -> u64 {
    let (high, low) = (Choice::from_u64_lsb((bits >> 5) & 1), Choice::from_u64_lsb(bits & 1));
    let row = rows[0].ct_select(&rows[1], low).ct_select(&rows[2].ct_select(&rows[3], low), high);
    (row >> (60 - 4 * ((bits >> 1) & 15))) & 15
}

const INITIAL: [u8; 64] = [
    58, 50, 42, 34, 26, 18, 10, 2, 60, 52, 44, 36, 28, 20, 12, 4, 62, 54, 46, 38, 30, 22, 14, 6,
    64, 56, 48, 40, 32, 24, 16, 8, 57, 49, 41, 33, 25, 17, 9, 1, 59, 51, 43, 35, 27, 19, 11, 3, 61,
    53, 45, 37, 29, 21, 13, 5, 63, 55, 47, 39, 31, 23, 15, 7,
];
const CHOICE_1: [u8; 56] = [
    57, 49, 41, 33, 25, 17, 9, 1, 58, 50, 42, 34, 26, 18, 10, 2, 59, 51, 43, 35, 27, 19, 11, 3, 60,
    52, 44, 36, 63, 55, 47, 39, 31, 23, 15, 7, 62, 54, 46, 38, 30, 22, 14, 6, 61, 53, 45, 37, 29,
    21, 13, 5, 28, 20, 12, 4,
];
const CHOICE_2: [u8; 48] = [
    14, 17, 11, 24, 1, 5, 3, 28, 15, 6, 21, 10, 23, 19, 12, 4, 26, 8, 16, 7, 27, 20, 13, 2, 41, 52,
    31, 37, 47, 55, 30, 40, 51, 45, 33, 48, 44, 49, 39, 56, 34, 53, 46, 42, 50, 36, 29, 32,
];
const MIXING: [u8; 32] = [
    16, 7, 20, 21, 29, 12, 28, 17, 1, 15, 23, 26, 5, 18, 31, 10, 2, 8, 24, 14, 32, 27, 3, 9, 19,
    13, 30, 6, 22, 11, 4, 25,
];
/// Each row of an S-box is sixteen hexadecimal digits.
const BOXES: [[u64; 4]; 8] = [
    [0xe4d1_2fb8_3a6c_5907, 0x0f74_e2d1_a6cb_9538, 0x41e8_d62b_fc97_3a50, 0xfc82_4917_5b3e_a06d],
    [0xf18e_6b34_972d_c05a, 0x3d47_f28e_c01a_69b5, 0x0e7b_a4d1_58c6_932f, 0xd8a1_3f42_b67c_05e9],
    [0xa09e_63f5_1dc7_b428, 0xd709_346a_285e_cbf1, 0xd649_8f30_b12c_5ae7, 0x1ad0_6987_4fe3_b52c],
    [0x7de3_069a_1285_bc4f, 0xd8b5_6f03_472c_1ae9, 0xa690_cb7d_f13e_5284, 0x3f06_a1d8_945b_c72e],
    [0x2c41_7ab6_853f_d0e9, 0xeb2c_47d1_50fa_3986, 0x421b_ad78_f9c5_630e, 0xb8c7_1e2d_6f09_a453],
    [0xc1af_9268_0d34_e75b, 0xaf42_7c95_61de_0b38, 0x9ef5_28c3_704a_1db6, 0x432c_95fa_be17_608d],
    [0x4b2e_f08d_3c97_5a61, 0xd0b7_491a_e35c_2f86, 0x14bd_c37e_af68_0592, 0x6bd8_14a7_950f_e23c],
    [0xd284_6fb1_a93e_50c7, 0x1fd8_a374_c56b_0e92, 0x7b41_9ce2_06ad_f358, 0x21e7_4a8d_fc90_356b],
];
