//! The functions of the extensions `pgcrypto` and `uuid-ossp`. Password hashes are in `crypt.rs`, and
//! encryption is in `pgcrypto/`.
//! <https://www.postgresql.org/docs/15/pgcrypto.html>

pub(crate) mod crypt;
mod des_crypt;
pub(crate) mod pgcrypto;
mod sha_crypt;

use crate::args::{bytes, int4, mismatch, text};
use crate::uuids::{self, TICKS_BEFORE_1970};
use datum::Datum;
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result, Volatility};
use hmac::{EagerHash, Hmac, KeyInit as _, Mac as _};
use md5::Md5;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use sql_error::{SqlError, sqlstate};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;
use uuid::{Builder, Uuid};

const RANDOM_BYTES_MAX: usize = 1024;

pub(crate) fn register(r: &mut Registry) {
    r.strict("digest(text, text) bytea", hash);
    r.strict("digest(bytea, text) bytea", hash);
    r.strict("hmac(text, text, text) bytea", hash);
    r.strict("hmac(bytea, bytea, text) bytea", hash);
    r.strict("uuid_nil() uuid", |_, _| uuid(Uuid::nil()));
    r.strict("uuid_ns_dns() uuid", |_, _| uuid(Uuid::NAMESPACE_DNS));
    r.strict("uuid_ns_url() uuid", |_, _| uuid(Uuid::NAMESPACE_URL));
    r.strict("uuid_ns_oid() uuid", |_, _| uuid(Uuid::NAMESPACE_OID));
    r.strict("uuid_ns_x500() uuid", |_, _| uuid(Uuid::NAMESPACE_X500));
    r.strict("uuid_generate_v3(namespace uuid, name text) uuid", |args, _| {
        uuid(Builder::from_md5_bytes(hash_of_name::<Md5>(args)?).into_uuid())
    });
    r.strict("uuid_generate_v5(namespace uuid, name text) uuid", |args, _| {
        uuid(Builder::from_sha1_bytes(hash_of_name::<Sha1>(args)?).into_uuid())
    });
    r.volatility(Volatility::Volatile);
    r.strict("gen_random_bytes(int4) bytea", |args, _| {
        let Ok(count @ 1..=RANDOM_BYTES_MAX) = usize::try_from(int4(args, 0)?) else {
            return Err(SqlError::new(
                sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
                "Length not in range",
            ));
        };
        let mut random = vec![0; count];
        rand::fill(&mut random[..]);
        Ok(Datum::bytea(random))
    });
    r.strict("uuid_generate_v1() uuid", |_, _| {
        // In place of the machine's network address, as RFC 4122, section 4.5, allows.
        static NODE: LazyLock<[u8; 6]> = LazyLock::new(rand::random);
        uuid(time_based(*NODE))
    });
    r.strict("uuid_generate_v1mc() uuid", |_, _| uuid(time_based(rand::random())));
    r.strict("uuid_generate_v4() uuid", |_, _| uuid(uuids::random()));
    r.volatility(Volatility::Immutable);
}

/// `digest(data, algorithm)` and `hmac(data, key, algorithm)`.
fn hash(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let input = |index| text(args, index).map(str::as_bytes).or_else(|_| bytes(args, index));
    let (data, key) = (input(0)?, (args.len() == 3).then(|| input(1)).transpose()?);
    let algorithm = text(args, args.len() - 1)?;
    match algorithm.to_ascii_lowercase().as_str() {
        "md5" => hash_with::<Md5>(data, key),
        "sha1" | "sha-1" => hash_with::<Sha1>(data, key),
        "sha224" | "sha-224" => hash_with::<Sha224>(data, key),
        "sha256" | "sha-256" => hash_with::<Sha256>(data, key),
        "sha384" | "sha-384" => hash_with::<Sha384>(data, key),
        "sha512" | "sha-512" => hash_with::<Sha512>(data, key),
        _ => Err(SqlError::invalid_parameter(format!(
            "Cannot use \"{algorithm}\": No such hash algorithm"
        ))),
    }
}

fn hash_with<D: EagerHash>(data: &[u8], key: Option<&[u8]>) -> EvalResult {
    let Some(key) = key else { return Ok(Datum::bytea(D::digest(data))) };
    let mac = Hmac::<D>::new_from_slice(key).map_err(|e| SqlError::internal(e.to_string()))?;
    Ok(Datum::bytea(mac.chain_update(data).finalize().into_bytes()))
}

fn hash_of_name<D: Digest>(args: &[Datum]) -> Result<[u8; 16]> {
    let Datum::Uuid(namespace) = &args[0] else { return mismatch(args) };
    let hash = D::new().chain_update(namespace).chain_update(text(args, 1)?).finalize();
    Ok(std::array::from_fn(|at| hash[at]))
}

/// A version 1 UUID. No two of one process have the same time.
fn time_based(mut node: [u8; 6]) -> Uuid {
    static LAST_TICKS: AtomicU64 = AtomicU64::new(0);
    let elapsed = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now = TICKS_BEFORE_1970 + u64::try_from(elapsed.as_nanos() / 100).unwrap_or(0);
    LAST_TICKS.fetch_max(now, Ordering::Relaxed);
    let ticks = LAST_TICKS.fetch_add(1, Ordering::Relaxed);
    // The multicast and local bits: no network card has such an address.
    node[0] |= 0x03;
    Builder::from_gregorian_timestamp(ticks, rand::random(), &node).into_uuid()
}

fn uuid(value: Uuid) -> EvalResult {
    Ok(Datum::Uuid(value.into_bytes()))
}
