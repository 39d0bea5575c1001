//! Fetches the values that are stored outside their rows.
//!
//! A decoded row has a [`Datum::External`] for each. Whatever is about to read some columns says what it [`Needs`], and gets those
//! values in their place. A value must be fetched as its row was read: at the same snapshot, and before the transaction changes the
//! row. `write/large_values.rs` stores and deletes them.

use catalog::chunks;
use core_domain::{Key, KvReads, KvWrites, ReadAt, Span, TableId, Value};
use datum::external::{External, Pointer};
use datum::{Datum, codec};
use expr::{EvalContext, Needs};
use sql_base::memory::{Computed, batch_bytes_max};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Of the chunks in one request, before compression.
const REQUEST_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Copy)]
pub struct ValueReader<'a> {
    pub txn: &'a dyn KvReads,
    pub read_at: ReadAt,
    /// The transaction, if the rows have its lock, which keeps other transactions from updating them.
    pub lock_holder: Option<&'a dyn KvWrites>,
    pub eval: EvalContext<'a>,
}

/// One value, however many rows of a batch have it.
struct Wanted {
    value: Arc<External>,
    /// `None` for the whole value. The bytes of these chunks are empty until they are read.
    chunks: Option<BTreeMap<u32, Box<[u8]>>>,
    /// The whole payload.
    payload: Arc<[u8]>,
    /// Each is a row and a column.
    places: Vec<(usize, usize)>,
}

#[inline]
pub fn has_externals(row: &[Datum]) -> bool {
    row.iter().any(Datum::is_external)
}

/// The whole of `value`, if it has one chunk and `read` finds that. No snapshot is needed: a chunk never changes, and its key is
/// not used again.
#[cold]
pub fn from_one_chunk(value: &External, read: impl FnOnce(&Key) -> Option<Value>) -> Option<Datum> {
    let External { table, pointer, ty, .. } = value;
    if pointer.bytes_of(0) != pointer.whole() {
        return None;
    }
    let stored = read(&chunks::key(TableId::from_u64(*table), pointer, 0))?;
    let mut payload: Arc<[u8]> = std::iter::repeat_n(0, pointer.bytes as usize).collect();
    chunks::decode(&stored, Arc::make_mut(&mut payload))
        .then(|| codec::read_shared(ty, payload).ok())?
}

impl ValueReader<'_> {
    /// # Errors
    /// As [`fetch`](Self::fetch).
    #[inline]
    pub async fn fetch_row(
        &self,
        row: &mut [Datum],
        needs: impl FnOnce() -> Needs,
    ) -> SqlResult<()> {
        self.fetch(&mut [row], needs).await
    }

    /// `needs` is called only if a row has an external value.
    ///
    /// # Errors
    /// Those of the store. 53200; XX001 if a chunk is missing or damaged.
    #[inline]
    pub async fn fetch<R: AsMut<[Datum]>>(
        &self,
        rows: &mut [R],
        needs: impl FnOnce() -> Needs,
    ) -> SqlResult<()> {
        self.fetch_within(rows, needs, usize::MAX).await.map(drop)
    }

    /// The same for as many of the first rows as fill a batch, and at least one. Returns their number.
    ///
    /// # Errors
    /// As [`fetch`](Self::fetch).
    #[inline]
    pub async fn fetch_batch<R: AsMut<[Datum]>>(
        &self,
        rows: &mut [R],
        needs: impl FnOnce() -> Needs,
    ) -> SqlResult<usize> {
        self.fetch_within(rows, needs, batch_bytes_max()).await
    }

    #[inline]
    async fn fetch_within<R: AsMut<[Datum]>>(
        &self,
        rows: &mut [R],
        needs: impl FnOnce() -> Needs,
        bytes_max: usize,
    ) -> SqlResult<usize> {
        if !rows.iter_mut().any(|row| has_externals(row.as_mut())) {
            return Ok(rows.len());
        }
        let rows = rows.iter_mut().map(AsMut::as_mut).collect();
        Box::pin(self.replace(rows, needs(), bytes_max)).await
    }

    async fn replace(
        &self,
        mut rows: Vec<&mut [Datum]>,
        needs: Needs,
        bytes_max: usize,
    ) -> SqlResult<usize> {
        let (mut wanted, count) = self.choose(&rows, &needs, bytes_max);
        // Bounds what the statements of this node fetch at once. Their operators count what they keep.
        let mut computed = Computed::default();
        for own in &mut wanted {
            let bytes = own.bytes();
            computed.bytes(bytes)?;
            metering::bounded(bytes, || own.allocate())?;
        }
        let (mut request, mut bytes) = (Vec::new(), 0);
        for at in 0..wanted.len() {
            for number in wanted[at].numbers() {
                request.push((at, number));
                bytes += wanted[at].value.pointer.bytes_of(number).len();
                if bytes >= REQUEST_BYTES_MAX {
                    self.read(&std::mem::take(&mut request), &mut wanted).await?;
                    bytes = 0;
                }
            }
        }
        self.read(&request, &mut wanted).await?;
        for mut own in wanted {
            let places = std::mem::take(&mut own.places);
            let value = own.into_datum()?;
            places.into_iter().for_each(|(row, column)| rows[row][column] = value.clone());
        }
        Ok(count)
    }

    /// What to fetch for the first rows, in key order, and the number of those rows.
    fn choose(
        &self,
        rows: &[&mut [Datum]],
        needs: &Needs,
        bytes_max: usize,
    ) -> (Vec<Wanted>, usize) {
        let mut wanted = BTreeMap::<(u64, u128), Wanted>::new();
        let (mut count, mut bytes) = (0, 0);
        while let Some(row) = rows.get(count).filter(|_| bytes < bytes_max) {
            for (column, value) in row.iter().enumerate() {
                let Datum::External(value) = value else { continue };
                let parts = needs.parts(column, value, row, &self.eval);
                if parts.as_ref().is_some_and(Vec::is_empty) {
                    continue;
                }
                let id = (value.table, value.pointer.id);
                let own = wanted.entry(id).or_insert_with(|| Wanted::new(value));
                let before = own.bytes();
                own.places.push((count, column));
                match (&mut own.chunks, parts) {
                    (Some(chunks), Some(parts)) => {
                        let numbers = parts.iter().flat_map(|part| value.pointer.chunks_of(part));
                        chunks.extend(numbers.map(|number| (number, Box::default())));
                    }
                    (chunks, _) => *chunks = None,
                }
                bytes += own.bytes() - before;
            }
            count += 1;
        }
        (wanted.into_values().collect(), count)
    }

    /// Each item of `request` is a position in `wanted`, and the number of a chunk.
    async fn read(&self, request: &[(usize, u32)], wanted: &mut [Wanted]) -> SqlResult<()> {
        let key = |(at, number): &(usize, u32)| {
            let External { table, pointer, .. } = &*wanted[*at].value;
            chunks::key(TableId::from_u64(*table), pointer, *number)
        };
        let keys: Vec<Key> = request.iter().map(key).collect();
        let stored = match keys.as_slice() {
            [] => return Ok(()),
            [key] => vec![self.txn.get(key, self.read_at).await?],
            keys => self.txn.multi_get(keys, self.read_at).await?,
        };
        for (((at, number), key), stored) in request.iter().zip(&keys).zip(stored) {
            let bytes = wanted[*at].room_for(*number);
            self.eval.charge(bytes.len())?;
            if !chunks::decode(&stored.ok_or_else(|| self.missing(key))?, bytes) {
                return Err(SqlError::corrupted(format!(
                    "chunk {key} of a large value is damaged"
                )));
            }
        }
        Ok(())
    }

    fn missing(&self, key: &Key) -> SqlError {
        if self.read_at != ReadAt::Latest {
            return SqlError::corrupted(format!("chunk {key} of a large value is missing"));
        }
        if self.lock_holder.is_some_and(|own| own.may_have_written(&Span::point(key.clone()))) {
            return SqlError::already_modified("updated");
        }
        // The row was read without a lock that keeps updates away, or that lock was lost.
        let message = "could not serialize access due to concurrent update";
        let mut error = SqlError::new(sqlstate::SERIALIZATION_FAILURE, message);
        error.retryable = true;
        error
    }
}

impl Wanted {
    fn new(value: &Arc<External>) -> Self {
        let (chunks, payload, places) = (Some(BTreeMap::new()), Arc::default(), Vec::new());
        Self { value: value.clone(), chunks, payload, places }
    }

    /// At most so many are fetched.
    fn bytes(&self) -> usize {
        let Pointer { bytes, chunk_shift, .. } = self.value.pointer;
        self.chunks
            .as_ref()
            .map_or(usize::MAX, |chunks| chunks.len() << chunk_shift)
            .min(bytes as usize)
    }

    fn numbers(&self) -> Vec<u32> {
        let pointer = &self.value.pointer;
        match &self.chunks {
            Some(chunks) => chunks.keys().copied().collect(),
            None => pointer.chunks_of(&pointer.whole()).collect(),
        }
    }

    fn allocate(&mut self) -> SqlResult<()> {
        let pointer = self.value.pointer;
        match &mut self.chunks {
            Some(chunks) => chunks.iter_mut().for_each(|(number, bytes)| {
                *bytes = vec![0; pointer.bytes_of(*number).len()].into()
            }),
            None => self.payload = std::iter::repeat_n(0, pointer.bytes as usize).collect(),
        }
        Ok(())
    }

    fn room_for(&mut self, number: u32) -> &mut [u8] {
        match &mut self.chunks {
            Some(chunks) => chunks.entry(number).or_default(),
            None => &mut Arc::make_mut(&mut self.payload)[self.value.pointer.bytes_of(number)],
        }
    }

    fn into_datum(self) -> SqlResult<Datum> {
        let External { table, pointer, ty, .. } = &*self.value;
        match self.chunks {
            Some(chunks) => {
                Ok(External { chunks, ..External::new(*table, *pointer, ty.clone()) }.into())
            }
            None => codec::read_shared(ty, self.payload),
        }
    }
}
