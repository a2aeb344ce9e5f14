//! The field types of Kafka's protocol and their encodings, over a bounds-checked reader.

use std::fmt;
use std::marker::PhantomData;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use klog_core::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};

use super::MAX_FRAME_BYTES;
use super::error::{DecodeError, Reason};

pub type Decoded<T> = Result<T, DecodeError>;

/// The version in which a message is encoded.
#[derive(Clone, Copy, Debug)]
pub struct Version {
    pub number: i16,
    /// Whether lengths are varints and structs end in tagged fields (KIP-482).
    pub flexible: bool,
}

/// An encoding of `T`. Most types implement this trait for themselves, with `T = Self`. A marker
/// type such as [`ReplicaId`] provides an alternative encoding for another type.
pub trait Codec<'a, T = Self>: Sized {
    /// The field name that errors report for an array element of this type.
    const ELEMENT: &'static str = "element";

    /// The smallest encoded size. An array whose elements cannot fit in the remaining bytes is
    /// rejected before anything is allocated (bug B109).
    fn min_size(version: Version) -> usize;

    /// Reads one value. `field` is the field name to report in an error.
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<T>;

    /// Appends one value.
    fn write(value: &T, out: &mut Vec<u8>, version: Version);
}

/// A cursor over one frame. The frame's length bounds every read and allocation.
pub struct Reader<'a> {
    bytes: &'a [u8],
    position: usize,
    message: &'static str,
    /// Bytes of memory reserved for arrays so far.
    pub reserved: usize,
    /// The limit on `reserved`.
    pub memory_limit: usize,
    /// Whether bytes may follow the message.
    pub is_padded: bool,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`. `message` is the message name to report in an
    /// error.
    pub fn new(bytes: &'a [u8], message: &'static str) -> Self {
        Self {
            bytes,
            position: 0,
            message,
            reserved: 0,
            memory_limit: usize::MAX,
            is_padded: false,
        }
    }

    /// Reads the rest of the frame as one message; errors name `message`.
    #[inline]
    pub fn message<M: Codec<'a>>(&mut self, message: &'static str, version: Version) -> Decoded<M> {
        self.message = message;
        let value = M::read(self, message, version)?;
        if !self.is_padded {
            self.expect_end("end of message")?;
        }
        Ok(value)
    }

    fn left(&self) -> usize {
        self.bytes.len() - self.position
    }

    /// An error at the current position.
    #[cold]
    pub fn error(&self, field: &'static str, reason: Reason) -> DecodeError {
        self.error_at(field, self.position, reason)
    }

    #[cold]
    fn error_at(&self, field: &'static str, position: usize, reason: Reason) -> DecodeError {
        DecodeError { message: self.message, field, position, reason }
    }

    #[cold]
    fn out_of_range(&self, field: &'static str, position: usize, value: i64) -> DecodeError {
        self.error_at(field, position, Reason::OutOfRange { value })
    }

    fn need(&self, field: &'static str, needed: u64) -> Decoded<()> {
        let left = self.left() as u64;
        if needed > left {
            return Err(self.error(field, Reason::Truncated { needed, left }));
        }
        Ok(())
    }

    fn slice(&mut self, field: &'static str, length: usize) -> Decoded<&'a [u8]> {
        self.need(field, length as u64)?;
        let from = self.position;
        self.position += length;
        Ok(&self.bytes[from..self.position])
    }

    pub fn fixed<const N: usize>(&mut self, field: &'static str) -> Decoded<[u8; N]> {
        let mut array = [0; N];
        array.copy_from_slice(self.slice(field, N)?);
        Ok(array)
    }

    fn expect_end(&self, field: &'static str) -> Decoded<()> {
        match self.left() as u64 {
            0 => Ok(()),
            count => Err(self.error(field, Reason::TrailingBytes { count })),
        }
    }

    /// UNSIGNED_VARINT: seven bits a byte, lowest first, at most 32 bits.
    fn varint(&mut self, field: &'static str) -> Decoded<u32> {
        let start = self.position;
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed(field)?;
            // The fifth byte has room for only the last four of the 32 bits.
            if shift == 28 && byte > 0x0f {
                break;
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(self.error_at(field, start, Reason::VarintOverflow))
    }

    /// Reads a length or count, or `None` for null. Flexible versions store the value plus one as a
    /// varint, and older versions store the value as the integer type `N`.
    #[inline]
    fn length<N: Codec<'a> + Into<i64>>(
        &mut self,
        field: &'static str,
        version: Version,
    ) -> Decoded<Option<u32>> {
        if version.flexible {
            return Ok(self.varint(field)?.checked_sub(1));
        }
        Ok(self.non_negative::<N>(field, version)?.map(|length| length as u32))
    }

    /// Reads an integer of type `N` that must be at least 0, or −1 for `None`.
    #[inline]
    fn non_negative<N: Codec<'a> + Into<i64>>(
        &mut self,
        field: &'static str,
        version: Version,
    ) -> Decoded<Option<i64>> {
        let start = self.position;
        match N::read(self, field, version)?.into() {
            -1 => Ok(None),
            value @ 0.. => Ok(Some(value)),
            value => Err(self.out_of_range(field, start, value)),
        }
    }

    #[inline]
    fn non_null<T>(&mut self, field: &'static str, version: Version) -> Decoded<T>
    where
        Option<T>: Codec<'a>,
    {
        let start = self.position;
        Option::<T>::read(self, field, version)?
            .ok_or_else(|| self.error_at(field, start, Reason::UnexpectedNull))
    }

    fn utf8(&mut self, field: &'static str, length: u32) -> Decoded<&'a str> {
        if i16::try_from(length).is_err() {
            return Err(self.error(field, Reason::OutOfRange { value: length.into() }));
        }
        let start = self.position;
        let bytes = self.slice(field, length as usize)?;
        std::str::from_utf8(bytes)
            .map_err(|error| self.error_at(field, start + error.valid_up_to(), Reason::NotUtf8))
    }

    /// Reads the length of an array, and counts its elements against the memory limit. Each element
    /// takes at least `min_size` bytes of the frame, and `size_in_memory` bytes once it is decoded.
    fn array_length(
        &mut self,
        field: &'static str,
        version: Version,
        min_size: usize,
        size_in_memory: usize,
    ) -> Decoded<Option<u32>> {
        let Some(count) = self.length::<i32>(field, version)? else { return Ok(None) };
        // A struct can be empty in an old version, but the element count must still be bounded.
        self.need(field, u64::from(count) * min_size.max(1) as u64)?;

        let memory = count as usize * size_in_memory;
        if memory > self.memory_limit - self.reserved {
            return Err(self.error(field, Reason::OutOfRange { value: count.into() }));
        }
        self.reserved += memory;
        Ok(Some(count))
    }

    /// Reads the tagged fields that end a struct in a flexible version. `read_field` gets each tag
    /// and a reader that ends with the field; it returns `false` to skip an unknown tag.
    #[inline]
    pub fn tagged_fields(
        &mut self,
        version: Version,
        mut read_field: impl FnMut(u32, &mut Self) -> Decoded<bool>,
    ) -> Decoded<()> {
        if !version.flexible {
            return Ok(());
        }
        // Fast path: nearly every struct has no tagged fields.
        if self.bytes.get(self.position) == Some(&0) {
            self.position += 1;
            return Ok(());
        }
        self.each_tag(&mut read_field)
    }

    // This is not generic, so that it is compiled once instead of once for each struct.
    fn each_tag(
        &mut self,
        read_field: &mut dyn FnMut(u32, &mut Self) -> Decoded<bool>,
    ) -> Decoded<()> {
        let mut last = None;
        for _ in 0..self.tag_count()? {
            let (tag, mut inner) = self.next_tag(last)?;
            last = Some(tag);
            if read_field(tag, &mut inner)? {
                inner.expect_end(TAGGED_FIELDS)?;
            }
            // The arrays inside the field count against the memory limit of the whole message.
            self.reserved = inner.reserved;
        }
        Ok(())
    }

    pub fn skip_tagged_fields(&mut self, version: Version) -> Decoded<()> {
        self.tagged_fields(version, |_, _| Ok(false))
    }

    fn tag_count(&mut self) -> Decoded<u32> {
        let count = self.varint(TAGGED_FIELDS)?;
        // Each tagged field takes at least a byte for its tag and one for its size.
        self.need(TAGGED_FIELDS, u64::from(count) * 2)?;
        Ok(count)
    }

    /// Consumes the next tagged field, and returns its tag and a reader of its value. The tag must
    /// be greater than `last`.
    fn next_tag(&mut self, last: Option<u32>) -> Decoded<(u32, Self)> {
        let start = self.position;
        let tag = self.varint(TAGGED_FIELDS)?;
        if last.is_some_and(|last| tag <= last) {
            return Err(self.error_at(TAGGED_FIELDS, start, Reason::TagOrder { tag }));
        }

        let size = self.varint(TAGGED_FIELDS)? as usize;
        let position = self.position;
        self.slice(TAGGED_FIELDS, size)?;
        Ok((tag, Self { bytes: &self.bytes[..self.position], position, ..*self }))
    }
}

const TAGGED_FIELDS: &str = "tagged fields";

#[inline]
pub fn write_varint(out: &mut Vec<u8>, mut value: u32) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends the tag, the size, and the value that `write` appends.
pub fn write_tagged_field(out: &mut Vec<u8>, tag: u32, write: impl FnOnce(&mut Vec<u8>)) {
    write_varint(out, tag);
    out.push(0);
    let start = out.len();
    write(out);

    let size = out.len() - start;
    out[start - 1] = size as u8;
    if size >= 0x80 {
        // Only one byte was reserved for the size. It keeps the low seven bits, and its top bit
        // says that more follow. Those are appended after the value, and then rotated to before it.
        out[start - 1] |= 0x80;
        write_varint(out, (size >> 7) as u32);
        out[start..].rotate_left(size);
    }
}

/// Writes the length of a byte string or an array. `None` means null.
#[inline]
pub fn write_length(out: &mut Vec<u8>, length: Option<usize>, version: Version) {
    let length = length.map_or(-1, |length| {
        assert!(length < MAX_FRAME_BYTES as usize, "a field of {length} does not fit in a frame");
        length as i32
    });
    if version.flexible {
        write_varint(out, (length + 1) as u32);
    } else {
        i32::write(&length, out, version);
    }
}

// Numbers.

/// Implements [`Codec`] for integer types. `big_endian!(i16)` expands to an `impl Codec<'_> for
/// i16` that reads and writes two big-endian bytes, in every version.
macro_rules! big_endian {
    ($($int:ty),*) => {$(
        impl Codec<'_> for $int {
            #[inline]
            fn min_size(_: Version) -> usize {
                size_of::<Self>()
            }

            #[inline]
            fn read(reader: &mut Reader<'_>, field: &'static str, _: Version) -> Decoded<Self> {
                reader.fixed(field).map(Self::from_be_bytes)
            }

            #[inline]
            fn write(value: &Self, out: &mut Vec<u8>, _: Version) {
                out.extend_from_slice(&value.to_be_bytes());
            }
        }
    )*};
}

big_endian!(i8, i16, u16, i32, i64);

/// Implements [`Codec`] for a type that is sent as an integer.
///
/// ```text
/// as_integer!(bool as i8, decode: |n| Some(n != 0), encode: i8::from);
/// ```
///
/// This expands to an `impl Codec<'_> for bool`. Its `read` takes an `i8` and passes it to
/// `decode`, where `None` means that the integer is out of range. Its `write` sends the result of
/// `encode`. An optional last part, such as `element: "broker id"`, sets [`Codec::ELEMENT`].
macro_rules! as_integer {
    (
        $ty:ty as $int:ty,
        decode: $decode:expr,
        encode: $encode:expr
        $(, element: $element:literal)?
    ) => {
        impl Codec<'_> for $ty {
            $(const ELEMENT: &'static str = $element;)?

            #[inline]
            fn min_size(_: Version) -> usize {
                size_of::<$int>()
            }

            #[inline]
            fn read(reader: &mut Reader<'_>, field: &'static str, _: Version) -> Decoded<Self> {
                let start = reader.position;
                let number = <$int>::from_be_bytes(reader.fixed(field)?);
                $decode(number).ok_or_else(|| reader.out_of_range(field, start, number.into()))
            }

            #[inline]
            fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
                <$int>::write(&$encode(*value), out, version);
            }
        }
    };
}

/// Implements [`Codec`] for a newtype that is never negative, and for its `Option`.
///
/// ```text
/// non_negative!(Epoch as i32, encode: |Epoch(n)| n);
/// ```
///
/// This expands to two calls of `as_integer!`. The one for `Epoch` rejects every negative number.
/// The one for `Option<Epoch>` sends `None` as −1, and rejects the numbers below that. An optional
/// `element:` part is passed on to the first.
macro_rules! non_negative {
    ($name:ident as $int:ty, encode: $encode:expr $(, element: $element:literal)?) => {
        as_integer!(
            $name as $int,
            decode: |n: $int| (n >= 0).then_some($name(n as _)),
            encode: $encode
            $(, element: $element)?
        );
        as_integer!(
            Option<$name> as $int,
            decode: |n: $int| match n {
                0.. => Some(Some($name(n as _))),
                -1 => Some(None),
                _ => None,
            },
            encode: |value: Self| value.map_or(-1, $encode)
        );
    };
}

non_negative!(
    Offset as i64,
    encode: |Offset(n)| i64::try_from(n).expect("an offset stays below 2^63")
);
non_negative!(Epoch as i32, encode: |Epoch(n)| n);
non_negative!(BrokerId as i32, encode: |BrokerId(n)| n, element: "broker id");
non_negative!(BrokerEpoch as i64, encode: |BrokerEpoch(n)| n);
non_negative!(PartitionEpoch as i32, encode: |PartitionEpoch(n)| n);

as_integer!(bool as i8, decode: |n| Some(n != 0), encode: i8::from);

/// What a fetch may read (rule N1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IsolationLevel {
    /// Records below the high watermark.
    #[default]
    ReadUncommitted,
    /// Records below the last stable offset.
    ReadCommitted,
}

as_integer!(
    IsolationLevel as i8,
    decode: |n| [Self::ReadUncommitted, Self::ReadCommitted].get(n as usize).copied(),
    encode: |level| level as i8
);

/// Whether a leader has recovered from an unclean election (KIP-704).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LeaderRecoveryState {
    /// The leader has recovered, or was elected cleanly.
    #[default]
    Recovered,
    /// Elected uncleanly, and not yet recovered.
    Recovering,
}

as_integer!(
    LeaderRecoveryState as i8,
    decode: |n| [Self::Recovered, Self::Recovering].get(n as usize).copied(),
    encode: |state| state as i8
);

/// A timestamp or another number that is never negative, with −1 for `None`.
impl<'a> Codec<'a> for Option<i64> {
    #[inline]
    fn min_size(_: Version) -> usize {
        8
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Self> {
        reader.non_negative::<i64>(field, version)
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
        i64::write(&value.unwrap_or(-1), out, version);
    }
}

impl<'a> Codec<'a> for ErrorCode {
    #[inline]
    fn min_size(_: Version) -> usize {
        2
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Self> {
        // As in Kafka, an unknown code becomes UNKNOWN_SERVER_ERROR, so that one partition's error
        // does not invalidate the whole response.
        Ok(Self::from_code(i16::read(reader, field, version)?).unwrap_or(Self::UnknownServerError))
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
        i16::write(&value.code(), out, version);
    }
}

/// Encodes the `replica_id` of a fetch, which may be [`BrokerId::DEBUGGER`].
pub struct FetcherId;

impl<'a> Codec<'a, Option<BrokerId>> for FetcherId {
    #[inline]
    fn min_size(_: Version) -> usize {
        4
    }

    #[inline]
    fn read(
        reader: &mut Reader<'a>,
        field: &'static str,
        version: Version,
    ) -> Decoded<Option<BrokerId>> {
        let start = reader.position;
        match i32::read(reader, field, version)? {
            -1 => Ok(None),
            id @ -2.. => Ok(Some(BrokerId(id))),
            id => Err(reader.out_of_range(field, start, id.into())),
        }
    }

    #[inline]
    fn write(value: &Option<BrokerId>, out: &mut Vec<u8>, version: Version) {
        Option::<BrokerId>::write(value, out, version);
    }
}

/// Encodes a `replica_id`, where both a consumer (−1) and a debugging consumer (−2) are `None`.
pub struct ReplicaId;

impl<'a> Codec<'a, Option<BrokerId>> for ReplicaId {
    #[inline]
    fn min_size(_: Version) -> usize {
        4
    }

    #[inline]
    fn read(
        reader: &mut Reader<'a>,
        field: &'static str,
        version: Version,
    ) -> Decoded<Option<BrokerId>> {
        Ok(FetcherId::read(reader, field, version)?.filter(|id| *id != BrokerId::DEBUGGER))
    }

    #[inline]
    fn write(value: &Option<BrokerId>, out: &mut Vec<u8>, version: Version) {
        Option::<BrokerId>::write(value, out, version);
    }
}

/// Encodes a fetch offset. A negative offset decodes as `i64::MAX`, so that the fetch gets
/// OFFSET_OUT_OF_RANGE, as in Kafka.
pub struct FetchOffset;

impl<'a> Codec<'a, Offset> for FetchOffset {
    #[inline]
    fn min_size(_: Version) -> usize {
        8
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Offset> {
        Ok(Offset(i64::read(reader, field, version)?.try_into().unwrap_or(i64::MAX as u64)))
    }

    #[inline]
    fn write(value: &Offset, out: &mut Vec<u8>, version: Version) {
        Offset::write(value, out, version);
    }
}

// Strings, bytes and arrays. Strings and bytes are borrowed from the frame.

impl<'a> Codec<'a> for Option<&'a str> {
    #[inline]
    fn min_size(version: Version) -> usize {
        if version.flexible { 1 } else { 2 }
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Self> {
        let length = reader.length::<i16>(field, version)?;
        length.map(|length| reader.utf8(field, length)).transpose()
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
        let length = value.map_or(Ok(-1), |string| i16::try_from(string.len()));
        let length = length.expect("a string has at most 32,767 bytes");
        if version.flexible {
            write_length(out, value.map(str::len), version);
        } else {
            i16::write(&length, out, version);
        }
        if let Some(string) = value {
            out.extend_from_slice(string.as_bytes());
        }
    }
}

impl<'a> Codec<'a> for &'a str {
    #[inline]
    fn min_size(version: Version) -> usize {
        if version.flexible { 1 } else { 2 }
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Self> {
        reader.non_null(field, version)
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
        Option::<Self>::write(&Some(value), out, version);
    }
}

impl<'a> Codec<'a> for Option<&'a [u8]> {
    #[inline]
    fn min_size(version: Version) -> usize {
        if version.flexible { 1 } else { 4 }
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Self> {
        let length = reader.length::<i32>(field, version)?;
        length.map(|length| reader.slice(field, length as usize)).transpose()
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
        write_length(out, value.map(<[u8]>::len), version);
        if let Some(bytes) = value {
            out.extend_from_slice(bytes);
        }
    }
}

impl<'a> Codec<'a> for &'a [u8] {
    #[inline]
    fn min_size(version: Version) -> usize {
        if version.flexible { 1 } else { 4 }
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Self> {
        reader.non_null(field, version)
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
        Option::<Self>::write(&Some(value), out, version);
    }
}

impl<'a, T: Codec<'a>> Codec<'a> for Option<Vec<T>> {
    #[inline]
    fn min_size(version: Version) -> usize {
        if version.flexible { 1 } else { 4 }
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Self> {
        let count = reader.array_length(field, version, T::min_size(version), size_of::<T>())?;
        let Some(count) = count else { return Ok(None) };

        let mut elements = Vec::with_capacity(count as usize);
        for _ in 0..count {
            elements.push(T::read(reader, T::ELEMENT, version)?);
        }
        Ok(Some(elements))
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
        match value {
            None => write_length(out, None, version),
            Some(elements) => Vec::<T>::write(elements, out, version),
        }
    }
}

impl<'a, T: Codec<'a>> Codec<'a> for Vec<T> {
    #[inline]
    fn min_size(version: Version) -> usize {
        if version.flexible { 1 } else { 4 }
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Self> {
        reader.non_null(field, version)
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
        write_length(out, Some(value.len()), version);
        for element in value {
            T::write(element, out, version);
        }
    }
}

// Compound values.

/// Encodes a struct that may be null: a byte, negative for null, precedes it (KIP-893).
pub struct Nullable<T>(PhantomData<T>);

impl<'a, T: Codec<'a>> Codec<'a, Option<T>> for Nullable<T> {
    fn min_size(_: Version) -> usize {
        1
    }

    fn read(reader: &mut Reader<'a>, field: &'static str, version: Version) -> Decoded<Option<T>> {
        let is_present = i8::read(reader, field, version)? >= 0;
        is_present.then(|| T::read(reader, field, version)).transpose()
    }

    fn write(value: &Option<T>, out: &mut Vec<u8>, version: Version) {
        i8::write(&if value.is_some() { 1 } else { -1 }, out, version);
        if let Some(value) = value {
            T::write(value, out, version);
        }
    }
}

/// Identity of a topic on the wire (KIP-516): 16 bytes, all zero for "none".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub [u8; 16]);

impl TopicId {
    /// Parses the URL-safe Base64 form that `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        Some(Self(URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok()?))
    }
}

impl fmt::Display for TopicId {
    /// Writes URL-safe Base64, as Kafka does.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl serde::Serialize for TopicId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for TopicId {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| serde::de::Error::custom("expected a topic id"))
    }
}

impl<'a> Codec<'a> for TopicId {
    #[inline]
    fn min_size(_: Version) -> usize {
        16
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, field: &'static str, _: Version) -> Decoded<Self> {
        reader.fixed(field).map(Self)
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, _: Version) {
        out.extend_from_slice(&value.0);
    }
}

/// The end offset of a leader epoch. On the wire either both fields are defined or neither is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EpochEnd {
    /// The largest known epoch that is not above the requested one.
    pub epoch: Epoch,
    /// The offset after the epoch's last record.
    pub end_offset: Offset,
}

impl From<(Epoch, Offset)> for EpochEnd {
    fn from((epoch, end_offset): (Epoch, Offset)) -> Self {
        Self { epoch, end_offset }
    }
}

impl<'a> Codec<'a> for Option<EpochEnd> {
    #[inline]
    fn min_size(_: Version) -> usize {
        12
    }

    #[inline]
    fn read(reader: &mut Reader<'a>, _: &'static str, version: Version) -> Decoded<Self> {
        let epoch = Option::<Epoch>::read(reader, "leader_epoch", version)?;
        let end_offset = Option::<Offset>::read(reader, "end_offset", version)?;
        match (epoch, end_offset) {
            (Some(epoch), Some(end_offset)) => Ok(Some(EpochEnd { epoch, end_offset })),
            (None, None) => Ok(None),
            _ => Err(reader.error("end_offset", Reason::OutOfRange { value: -1 })),
        }
    }

    #[inline]
    fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
        Option::<Epoch>::write(&value.map(|end| end.epoch), out, version);
        Option::<Offset>::write(&value.map(|end| end.end_offset), out, version);
    }
}

/// Encodes an [`EpochEnd`] as a flexible struct of its own, that is, followed by tagged fields.
pub struct DivergingEpoch;

impl<'a> Codec<'a, Option<EpochEnd>> for DivergingEpoch {
    #[inline]
    fn min_size(_: Version) -> usize {
        13
    }

    #[inline]
    fn read(
        reader: &mut Reader<'a>,
        field: &'static str,
        version: Version,
    ) -> Decoded<Option<EpochEnd>> {
        let end = Option::<EpochEnd>::read(reader, field, version)?;
        reader.skip_tagged_fields(version)?;
        Ok(end)
    }

    #[inline]
    fn write(value: &Option<EpochEnd>, out: &mut Vec<u8>, version: Version) {
        Option::<EpochEnd>::write(value, out, version);
        write_varint(out, 0);
    }
}
