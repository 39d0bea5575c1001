//! Small arguments that make pgcrypto work for long.

use datum::TypeContext;
use expr::cast::output_text;
use expr::{EvalContext, NoSession, ParamTypes, Resolver, SessionFacts};
use sql_error::SqlError;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Cancels after more checks than reading the arguments takes.
#[derive(Default)]
struct LateCancel(AtomicUsize);

impl SessionFacts for LateCancel {
    fn check_cancel(&self) -> expr::Result<()> {
        match self.0.fetch_add(1, Ordering::Relaxed) {
            0..5 => Ok(()),
            _ => Err(SqlError::new("57014", "cancelled")),
        }
    }
}

fn evaluate(text: &str, session: &dyn SessionFacts) -> expr::Result<String> {
    let (types, params) = (TypeContext::default(), ParamTypes::default());
    let ctx = EvalContext::new(&types, session);
    let expr = crate::small_parser::parse(text, &Resolver::new(&ctx, &params))?;
    output_text(&expr.eval(&[], &ctx)?, expr.sql_type(), &ctx)
}

#[track_caller]
fn assert_cancelled(call: &str) {
    let result = evaluate(&format!("length({call})"), &LateCancel::default());
    assert_eq!(result.unwrap_err().sqlstate, "57014");
}

#[test]
fn compression_and_decompression_hear_a_cancel() {
    functions::install();
    let encrypt = "pgp_sym_encrypt(repeat('x', 2000000), 'key', 'compress-algo=1, s2k-mode=0')";
    assert_cancelled(encrypt);
    let message = evaluate(encrypt, &NoSession).unwrap();
    assert_cancelled(&format!("pgp_sym_decrypt('{message}', 'key')"));
}

#[test]
fn exponentiation_with_the_largest_key_hears_a_cancel() {
    functions::install();
    // An Elgamal subkey with p = 2^16384 - 1, g = 2 and y = 2.
    let key = format!("b9080e0400000001104000{}000202000202", "ff".repeat(2048));
    assert_cancelled(&format!("pgp_pub_encrypt('x', '\\x{key}')"));
}

#[test]
fn costly_password_hashes_hear_a_cancel() {
    functions::install();
    assert_cancelled("crypt('x', gen_salt('bf', 13))");
    assert_cancelled("crypt('x', gen_salt('xdes', 10001))");
    assert_cancelled("crypt(repeat('x', 10000), gen_salt('md5'))");
    assert_cancelled("crypt(repeat('x', 10000), gen_salt('sha512crypt'))");
}
