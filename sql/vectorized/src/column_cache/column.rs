//! One column of a segment: compressed, tested in that form, and decoded only for the rows that pass.

use super::integers::Integers;
use crate::arrays::decimals;
use crate::kernels::bits::{narrowed, passing};
use crate::kernels::{Exact, Payloads};
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, PrimitiveArray, UInt8Array, UInt32Array,
};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::take;
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type,
};
use arrow::error::ArrowError;
use core_domain::hash::HashMap;
use datum::{Numeric, codec};
use std::sync::Arc;

pub struct Column {
    data_type: DataType,
    len: usize,
    nulls: Option<NullBuffer>,
    encoding: Encoding,
    payload_bytes: usize,
}

enum Encoding {
    Integers(Integers),
    /// For at most 256 distinct byte strings.
    Dictionary {
        codes: UInt8Array,
        values: ArrayRef,
    },
    Plain(ArrayRef),
}

impl Column {
    /// `array` is one that a `ColumnBuilder` has made.
    ///
    /// # Errors
    /// None that a valid array causes.
    pub fn new(mut array: ArrayRef) -> Result<Self, ArrowError> {
        array.shrink_to_fit();
        let (data_type, len) = (array.data_type().clone(), array.len());
        let nulls = array.nulls().filter(|nulls| nulls.null_count() > 0).cloned();
        let integers = integers_of(&array);
        let payloads = Payloads::of(&array).filter(|_| integers.is_none());
        let payload_bytes = payloads.map_or(0, |own| (0..len).map(|row| own.get(row).len()).sum());
        let encoding = match integers {
            Some(integers) => Encoding::Integers(integers),
            None if let Some((codes, firsts)) = dictionary_of(&array) => Encoding::Dictionary {
                codes: UInt8Array::new(codes.into(), nulls.clone()),
                values: take(&array, &UInt32Array::from(firsts), None)?,
            },
            None => Encoding::Plain(array),
        };
        Ok(Self { data_type, len, nulls, encoding, payload_bytes })
    }

    pub fn bytes(&self) -> usize {
        let nulls = self.nulls.as_ref().map_or(0, |nulls| nulls.buffer().capacity());
        let values = match &self.encoding {
            Encoding::Integers(integers) => integers.bytes(),
            Encoding::Dictionary { values, .. } => self.len + values.get_array_memory_size(),
            Encoding::Plain(values) => values.get_array_memory_size(),
        };
        size_of::<Self>() + nulls + values
    }

    /// The total length of its values, if they are byte strings.
    pub fn payload_bytes(&self) -> usize {
        self.payload_bytes
    }

    /// Whether `row` is known to have the value with these stored bytes. `None` is NULL.
    pub fn has_value(&self, row: usize, stored: Option<&[u8]>) -> bool {
        let is_null = self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
        let Some(stored) = stored.filter(|_| !is_null) else { return is_null && stored.is_none() };
        match (&self.encoding, &self.data_type) {
            (Encoding::Integers(integers), _) => self.integer_of(stored) == Some(integers.get(row)),
            (Encoding::Plain(values), DataType::Float32) => {
                stored == values.as_primitive::<Float32Type>().value(row).to_le_bytes()
            }
            (Encoding::Plain(values), DataType::Float64) => {
                stored == values.as_primitive::<Float64Type>().value(row).to_le_bytes()
            }
            _ => self.payload(row) == Some(stored),
        }
    }

    /// A stored value as one of its [`integers`](Self::integers). `None` if it has none, or if the value has another scale.
    pub fn integer_of(&self, stored: &[u8]) -> Option<i64> {
        let scale = self.integers()?.scale;
        match self.data_type {
            DataType::BinaryView => codec::read_int(stored.strip_prefix(&[scale])?),
            _ => codec::read_int(stored),
        }
    }

    /// The rows that are not NULL.
    pub fn present(&self) -> BooleanBuffer {
        let all = || BooleanBuffer::new_set(self.len);
        self.nulls.as_ref().map_or_else(all, |nulls| nulls.inner().clone())
    }

    pub fn nulls(&self) -> Option<&NullBuffer> {
        self.nulls.as_ref()
    }

    /// The value of a row that is not NULL, in a column of numerics.
    pub fn numeric(&self, row: usize) -> Option<Numeric> {
        match self.integers() {
            Some(integers) => Some(Numeric::new(integers.get(row).into(), integers.scale.into())),
            None => codec::read_numeric(self.payload(row)?),
        }
    }

    /// Its values, if the type is stored as an integer, or if they are numerics of one scale. Those of NULLs mean nothing.
    pub fn integers(&self) -> Option<&Integers> {
        match &self.encoding {
            Encoding::Integers(integers) => Some(integers),
            Encoding::Dictionary { .. } | Encoding::Plain(_) => None,
        }
    }

    /// The stored bytes of a row that is not NULL, if the type is carried as those.
    pub fn payload(&self, row: usize) -> Option<&[u8]> {
        match &self.encoding {
            Encoding::Integers(_) => None,
            Encoding::Dictionary { codes, values } => {
                Payloads::of(values).map(|payloads| payloads.get(codes.value(row).into()))
            }
            Encoding::Plain(values) => Payloads::of(values).map(|payloads| payloads.get(row)),
        }
    }

    /// Those of `among`, none of them NULL, whose stored bytes pass `test`. `None` if it has no such bytes, or if `test` gives that.
    pub fn matching_payloads(
        &self,
        among: &BooleanBuffer,
        test: impl Fn(&[u8]) -> Option<bool>,
    ) -> Option<BooleanBuffer> {
        match &self.encoding {
            Encoding::Integers(_) => None,
            Encoding::Dictionary { codes, values } => {
                let (payloads, codes) = (Payloads::of(values)?, codes.values());
                let mut passes = [false; 256];
                for (code, passes) in passes.iter_mut().enumerate().take(values.len()) {
                    *passes = test(payloads.get(code))?;
                }
                let mut codes_passing = (0..=u8::MAX).filter(|code| passes[usize::from(*code)]);
                Some(
                    among
                        & &match (codes_passing.next(), codes_passing.next()) {
                            (None, _) => BooleanBuffer::new_unset(self.len),
                            (Some(only), None) => passing(codes, |code| code == only),
                            _ => passing(codes, |code| passes[usize::from(code)]),
                        },
                )
            }
            Encoding::Plain(values) => {
                let payloads = Payloads::of(values)?;
                narrowed(among, |row| test(payloads.get(row)))
            }
        }
    }

    /// The values of `rows`, or of all rows.
    ///
    /// # Errors
    /// None for rows that exist.
    pub fn decode(&self, rows: Option<&UInt32Array>) -> Result<ArrayRef, ArrowError> {
        match (&self.encoding, rows) {
            (Encoding::Integers(integers), _) => {
                Ok(self.decode_integers(integers, rows.map(|rows| &rows.values()[..])))
            }
            (Encoding::Dictionary { codes, values }, None) => take(values, codes, None),
            (Encoding::Dictionary { codes, values }, Some(rows)) => {
                take(values, &take(codes, rows, None)?, None)
            }
            (Encoding::Plain(values), None) => Ok(values.clone()),
            (Encoding::Plain(values), Some(rows)) => take(values, rows, None),
        }
    }

    fn decode_integers(&self, integers: &Integers, rows: Option<&[u32]>) -> ArrayRef {
        fn array<T: ArrowPrimitiveType>(
            values: Vec<T::Native>,
            nulls: Option<NullBuffer>,
        ) -> ArrayRef {
            Arc::new(PrimitiveArray::<T>::new(values.into(), nulls))
        }
        let nulls = self.nulls.as_ref().map(|nulls| match rows {
            None => nulls.clone(),
            Some(rows) => passing(rows, |row| nulls.is_valid(row as usize)).into(),
        });
        match self.data_type {
            DataType::Boolean => {
                let flags = integers.gather(rows, |value| value != 0);
                Arc::new(BooleanArray::new(passing(&flags, |flag| flag), nulls))
            }
            DataType::BinaryView => {
                let mantissas = integers.gather(rows, |own| own).into_iter();
                decimals::array(mantissas.map(|own| (own, integers.scale)), nulls)
            }
            DataType::Int16 => array::<Int16Type>(integers.gather(rows, |own| own as i16), nulls),
            DataType::Int32 => array::<Int32Type>(integers.gather(rows, |own| own as i32), nulls),
            _ => array::<Int64Type>(integers.gather(rows, |own| own), nulls),
        }
    }
}

fn integers_of(array: &ArrayRef) -> Option<Integers> {
    let Some(flags) = array.as_boolean_opt() else {
        return Exact::of(array).map(|own| Integers::new(&own));
    };
    let values = flags.values().iter().map(i64::from).collect();
    Some(Integers::new(&Exact { values, scale: 0, nulls: flags.nulls().cloned() }))
}

/// The code of each row, and the first row of each code. `None` unless values repeat, and some row is not NULL.
fn dictionary_of(array: &ArrayRef) -> Option<(Vec<u8>, Vec<u32>)> {
    let (payloads, nulls) = (Payloads::of(array)?, array.nulls());
    let (mut known, mut firsts) = (HashMap::<&[u8], u8>::default(), Vec::new());
    let mut codes = vec![0; array.len()];
    for row in (0..array.len()).filter(|row| nulls.is_none_or(|nulls| nulls.is_valid(*row))) {
        codes[row] = match known.get(payloads.get(row)) {
            Some(code) => *code,
            None => {
                let code = u8::try_from(firsts.len()).ok()?;
                known.insert(payloads.get(row), code);
                firsts.push(row as u32);
                code
            }
        };
    }
    (1..=array.len() / 2).contains(&firsts.len()).then_some((codes, firsts))
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Float64Array, Int16Array, Int64Array, StringArray};

    fn texts(distinct: usize) -> ArrayRef {
        let text = |row: usize| (row != 5).then(|| format!("a long text {}", row % distinct));
        Arc::new(StringArray::from_iter((0..1000).map(text)))
    }

    #[test]
    fn every_encoding_gives_its_values_back() {
        let arrays: [ArrayRef; 8] = [
            Arc::new(BooleanArray::from(vec![Some(true), None, Some(false)])),
            Arc::new(Int16Array::from(vec![Some(i16::MAX), None, Some(i16::MIN)])),
            Arc::new(Int64Array::from(vec![None, None, None])),
            Arc::new(Float64Array::from(vec![Some(-0.5), None, Some(7.0)])),
            Arc::new(StringArray::from(vec![None::<&str>; 3])),
            texts(1),
            texts(256),
            texts(257),
        ];
        for array in arrays {
            let (column, rows) =
                (Column::new(array.clone()).unwrap(), UInt32Array::from(vec![1, 2]));
            assert_eq!(&column.decode(None).unwrap(), &array);
            assert_eq!(&column.decode(Some(&rows)).unwrap(), &array.slice(1, 2));
        }
    }

    #[test]
    fn a_value_equals_only_its_own_stored_form() {
        let cases: [(ArrayRef, &[u8]); 4] = [
            (Arc::new(BooleanArray::from(vec![Some(true), None, Some(false)])), &[1]),
            (Arc::new(Int64Array::from(vec![Some(7), None, Some(8)])), &[7]),
            (Arc::new(Float64Array::from(vec![Some(0.0), None, Some(-0.0)])), &[0; 8]),
            (Arc::new(StringArray::from(vec![Some(""), None, Some("a")])), &[]),
        ];
        for (array, first) in cases {
            let column = Column::new(array).unwrap();
            let rows_with = |stored| [0, 1, 2].map(|row| column.has_value(row, stored));
            assert_eq!(rows_with(Some(first)), [true, false, false]);
            assert_eq!(rows_with(None), [false, true, false]);
        }
    }

    #[test]
    fn few_distinct_values_take_a_byte_for_each_row() {
        let [few, many] = [3, 1000].map(|distinct| Column::new(texts(distinct)).unwrap());
        assert!(few.bytes() < 2000 && many.bytes() > 15_000, "{} {}", few.bytes(), many.bytes());
        for (column, expected) in [(few, 332), (many, 99)] {
            let test = |text: &[u8]| Some(text.ends_with(b"2") || text.is_empty());
            let mut among = Vec::from_iter(&column.present());
            among[2] = among[2] && expected == 332;
            let matching = column.matching_payloads(&among.into(), test).unwrap();
            assert_eq!(matching.count_set_bits(), expected);
        }
    }
}
