//! The functions on large objects (PostgreSQL's manual, 33.3 and 33.4).
//!
//! A descriptor that was opened only for reading shows the object as it was then. One that was opened for writing shows it as each
//! statement sees it. Privileges are checked when it is opened.

use super::{LargeObjects, missing};
use catalog::large_objects::{BYTES_MAX, Metadata};
use catalog::{Oid, Privileges};
use core_domain::{ReadAt, SavepointKind, Timestamp};
use datum::Datum;
use sql_error::{SqlError, SqlResult, sqlstate};

const INV_WRITE: i64 = 0x20000;
const INV_READ: i64 = 0x40000;
const DESCRIPTORS_MAX: usize = 1_000_000;
/// The longest `bytea`.
const READ_BYTES_MAX: u64 = (1 << 30) - 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    Close,
    Creat,
    Create,
    FromBytea,
    Get,
    Open,
    Put,
    Read,
    Seek,
    Seek64,
    Tell,
    Tell64,
    Truncate,
    Unlink,
    Write,
}

/// The open descriptors of a transaction, by number.
#[derive(Default)]
pub struct Descriptors {
    slots: Vec<Option<Descriptor>>,
    /// No slot below this one is free.
    first_free: usize,
    /// How many have been opened.
    opened: u64,
    /// Whether some `View` may lack its `own_until`.
    has_unmarked: bool,
}

struct Descriptor {
    oid: Oid,
    position: u64,
    /// `None` if it may write.
    view: Option<View>,
    serial: u64,
}

struct View {
    snapshot: Timestamp,
    /// Set only when the transaction changes the object. A read up to a mark fails once later writes have spilled.
    own_until: Option<u64>,
    bytes: u64,
}

impl Function {
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "lo_close" => Self::Close,
            "lo_creat" => Self::Creat,
            "lo_create" => Self::Create,
            "lo_from_bytea" => Self::FromBytea,
            "lo_get" => Self::Get,
            "lo_lseek" => Self::Seek,
            "lo_lseek64" => Self::Seek64,
            "lo_open" => Self::Open,
            "lo_put" => Self::Put,
            "lo_tell" => Self::Tell,
            "lo_tell64" => Self::Tell64,
            "lo_truncate" | "lo_truncate64" => Self::Truncate,
            "lo_unlink" => Self::Unlink,
            "loread" => Self::Read,
            "lowrite" => Self::Write,
            _ => return None,
        })
    }

    pub fn writes(self, args: &[Datum]) -> bool {
        match self {
            Self::Open => integer(args, 1) & INV_WRITE != 0,
            Self::Creat | Self::Create | Self::FromBytea | Self::Put => true,
            Self::Truncate | Self::Unlink | Self::Write => true,
            Self::Close | Self::Get | Self::Read => false,
            Self::Seek | Self::Seek64 | Self::Tell | Self::Tell64 => false,
        }
    }

    /// `args` fit its signature, and none is NULL.
    ///
    /// # Errors
    /// PostgreSQL's, and those of the store.
    pub async fn call(
        self,
        args: &[Datum],
        objects: LargeObjects<'_>,
        open: &mut Descriptors,
    ) -> SqlResult<Datum> {
        let mut call = Call { objects, open };
        let [first, second, third] = [0, 1, 2].map(|at| integer(args, at));
        let (oid, data) = (first as Oid, last_bytes(args));
        Ok(match self {
            Self::Creat => Datum::Oid(objects.create(0).await?),
            Self::Create => Datum::Oid(objects.create(oid).await?),
            Self::FromBytea => {
                let oid = objects.create(oid).await?;
                call.put(oid, 0, data).await.map(|()| Datum::Oid(oid))?
            }
            Self::Get => call.get(oid, second, args.get(2).map(|_| third)).await?,
            Self::Put => call.put(oid, second, data).await.map(|()| Datum::void())?,
            Self::Unlink => call.unlink(oid).await.map(|()| Datum::Int4(1))?,
            Self::Open => Datum::Int4(call.open(oid, second).await?),
            Self::Close => call.open.close(first).map(|()| Datum::Int4(0))?,
            Self::Read => call.read(first, second).await?,
            Self::Write => {
                call.write(first, data).await.map(|()| Datum::Int4(data.len() as i32))?
            }
            Self::Truncate => call.truncate(first, second).await.map(|()| Datum::Int4(0))?,
            Self::Seek => narrow(call.seek(first, second, third).await?, "lo_lseek", first)?,
            Self::Seek64 => Datum::Int8(call.seek(first, second, third).await?),
            Self::Tell => narrow(call.seek(first, 0, 1).await?, "lo_tell", first)?,
            Self::Tell64 => Datum::Int8(call.seek(first, 0, 1).await?),
        })
    }
}

impl Descriptors {
    pub fn mark(&self) -> u64 {
        self.opened
    }

    /// Closes those that were opened since `mark`.
    pub fn rollback_to(&mut self, mark: u64) {
        if mark < self.opened {
            self.close_if(|own| own.serial >= mark);
        }
    }

    /// Whether one of them may read at an earlier statement's snapshot.
    pub fn may_keep_snapshot(&self) -> bool {
        self.slots.iter().flatten().any(|own| own.view.is_some())
    }

    fn add(&mut self, oid: Oid, view: Option<View>) -> SqlResult<i32> {
        let mut free = (self.first_free..self.slots.len()).filter(|at| self.slots[*at].is_none());
        let number = free.next().unwrap_or(self.slots.len());
        if number == DESCRIPTORS_MAX {
            let message = format!("a transaction can have {DESCRIPTORS_MAX} open large objects");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.slots.resize_with(self.slots.len().max(number + 1), || None);
        self.has_unmarked |= view.is_some();
        self.slots[number] = Some(Descriptor { oid, position: 0, view, serial: self.opened });
        (self.opened, self.first_free) = (self.opened + 1, number + 1);
        Ok(number as i32)
    }

    fn get(&mut self, number: i64) -> SqlResult<&mut Descriptor> {
        let slot = usize::try_from(number).ok().and_then(|at| self.slots.get_mut(at)?.as_mut());
        slot.ok_or_else(|| {
            let message = format!("invalid large-object descriptor: {number}");
            SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
        })
    }

    fn close(&mut self, number: i64) -> SqlResult<()> {
        self.get(number)?;
        self.slots[number as usize] = None;
        self.first_free = self.first_free.min(number as usize);
        Ok(())
    }

    fn close_if(&mut self, is_meant: impl Fn(&Descriptor) -> bool) {
        for slot in &mut self.slots {
            slot.take_if(|own| is_meant(own));
        }
        self.first_free = 0;
    }
}

struct Call<'a> {
    objects: LargeObjects<'a>,
    open: &'a mut Descriptors,
}

impl Call<'_> {
    async fn open(&mut self, oid: Oid, mode: i64) -> SqlResult<i32> {
        let wanted = match (mode & INV_WRITE, mode & INV_READ) {
            (0, 0) => {
                return Err(invalid(format!("invalid flags for opening a large object: {mode}")));
            }
            (0, _) => Privileges::SELECT,
            _ => Privileges::SELECT | Privileges::UPDATE,
        };
        let snapshot = self.objects.snapshot().await?;
        let object =
            self.objects.find_at(oid, ReadAt::Earlier { snapshot, mark: u64::MAX }).await?;
        let object = object.ok_or_else(|| missing(oid))?;
        self.objects.require(wanted, oid, &object)?;
        let view = View { snapshot, own_until: None, bytes: object.bytes };
        self.open.add(oid, (wanted == Privileges::SELECT).then_some(view))
    }

    /// How a descriptor reads, and the size that it sees.
    async fn seen_by(&mut self, number: i64) -> SqlResult<(ReadAt, u64)> {
        let Descriptor { oid, view, .. } = self.open.get(number)?;
        if let Some(View { snapshot, own_until, bytes }) = *view {
            return Ok((ReadAt::Earlier { snapshot, mark: own_until.unwrap_or(u64::MAX) }, bytes));
        }
        let at = self.objects.now().await?;
        Ok((at, self.objects.find_at(*oid, at).await?.map_or(0, |object| object.bytes)))
    }

    async fn read(&mut self, number: i64, length: i64) -> SqlResult<Datum> {
        let (at, size) = self.seen_by(number).await?;
        let Descriptor { oid, position, .. } = self.open.get(number)?;
        let length = readable(*position, length.max(0).cast_unsigned(), size)?;
        let bytes = self.objects.read(*oid, *position..*position + length, at).await?;
        *position += length;
        Ok(Datum::Bytea(bytes))
    }

    async fn get(&self, oid: Oid, offset: i64, length: Option<i64>) -> SqlResult<Datum> {
        let length = length.map_or(Ok(u64::MAX), u64::try_from);
        let length = length.map_err(|_| invalid("requested length cannot be negative".into()))?;
        let at = self.objects.now().await?;
        let object = self.objects.find_at(oid, at).await?.ok_or_else(|| missing(oid))?;
        self.objects.require(Privileges::SELECT, oid, &object)?;
        let offset = target(offset, "seek")?;
        let length = readable(offset, length, object.bytes)?;
        Ok(Datum::Bytea(self.objects.read(oid, offset..offset + length, at).await?))
    }

    async fn seek(&mut self, number: i64, offset: i64, whence: i64) -> SqlResult<i64> {
        let position = self.open.get(number)?.position;
        let origin = match whence {
            0 => 0,
            1 => position,
            2 => self.seen_by(number).await?.1,
            _ => return Err(invalid(format!("invalid whence setting: {whence}"))),
        };
        let position = origin.cast_signed().wrapping_add(offset);
        self.open.get(number)?.position = target(position, "seek")?;
        Ok(position)
    }

    async fn write(&mut self, number: i64, data: &[u8]) -> SqlResult<()> {
        let (oid, object) = self.lock_opened(number).await?;
        let position = &mut self.open.get(number)?.position;
        self.objects.write(oid, object, *position, data).await?;
        *position += data.len() as u64;
        Ok(())
    }

    async fn truncate(&mut self, number: i64, bytes: i64) -> SqlResult<()> {
        let (oid, object) = self.lock_opened(number).await?;
        self.objects.truncate(oid, object, target(bytes, "truncation")?).await
    }

    async fn put(&mut self, oid: Oid, offset: i64, data: &[u8]) -> SqlResult<()> {
        let (objects, wanted) = (self.objects, Privileges::SELECT | Privileges::UPDATE);
        let object = objects.lock_checked(oid, |own| objects.require(wanted, oid, own)).await?;
        self.hide_later_writes(oid);
        objects.write(oid, object, target(offset, "seek")?, data).await
    }

    async fn unlink(&mut self, oid: Oid) -> SqlResult<()> {
        self.objects.unlink(oid).await?;
        self.open.close_if(|own| own.oid == oid);
        Ok(())
    }

    async fn lock_opened(&mut self, number: i64) -> SqlResult<(Oid, Metadata)> {
        let &mut Descriptor { oid, view: None, .. } = self.open.get(number)? else {
            let message = format!("large object descriptor {number} was not opened for writing");
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        };
        let object = self.objects.lock(oid).await?;
        self.hide_later_writes(oid);
        Ok((oid, object))
    }

    fn hide_later_writes(&mut self, oid: Oid) {
        if !std::mem::take(&mut self.open.has_unmarked) {
            return;
        }
        for own in self.open.slots.iter_mut().flatten() {
            let Some(View { own_until: mark @ None, .. }) = &mut own.view else { continue };
            match own.oid == oid {
                true => *mark = Some(self.objects.txn.savepoint(SavepointKind::Locks).0),
                false => self.open.has_unmarked = true,
            }
        }
    }
}

/// Zero if the argument is missing or no number.
fn integer(args: &[Datum], at: usize) -> i64 {
    match args.get(at) {
        Some(Datum::Oid(oid)) => i64::from(*oid),
        Some(Datum::Int4(value)) => i64::from(*value),
        Some(Datum::Int8(value)) => *value,
        _ => 0,
    }
}

fn last_bytes(args: &[Datum]) -> &[u8] {
    match args.last() {
        Some(Datum::Bytea(bytes)) => bytes,
        _ => &[],
    }
}

/// How many of the `wanted` bytes an object of `size` has from `offset` on.
fn readable(offset: u64, wanted: u64, size: u64) -> SqlResult<u64> {
    Some(wanted.min(size.saturating_sub(offset))).filter(|own| *own <= READ_BYTES_MAX).ok_or_else(
        || {
            SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "large object read request is too large",
            )
        },
    )
}

fn target(position: i64, action: &str) -> SqlResult<u64> {
    let valid = u64::try_from(position).ok().filter(|own| *own <= BYTES_MAX);
    valid.ok_or_else(|| invalid(format!("invalid large object {action} target: {position}")))
}

fn narrow(position: i64, function: &str, number: i64) -> SqlResult<Datum> {
    i32::try_from(position).map(Datum::Int4).map_err(|_| {
        let message =
            format!("{function} result out of range for large-object descriptor {number}");
        SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message)
    })
}

fn invalid(message: String) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}
