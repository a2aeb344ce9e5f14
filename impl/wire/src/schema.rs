//! The macros that turn a message description into structs, codecs and dispatch.
//!
//! `messages!` generates the enums that have a variant per API, and calls `structs!` to generate
//! each API's structs. `codec!` and `field_default!` each resolve an optional part of a field for
//! `structs!`. The descriptions themselves are in `messages.rs`.
//!
//! A *flexible* version is one with varint lengths and tagged fields (KIP-482).

use super::codec::Version;

/// An API's key and supported versions.
#[derive(Clone, Copy)]
pub(super) struct ApiSpec {
    pub key: i16,
    /// The oldest supported version.
    pub min: i16,
    /// The latest supported version.
    pub max: i16,
    /// The version that is used unless a caller gives another.
    pub default: i16,
    /// This version and all later ones are flexible.
    pub first_flexible: i16,
}

impl ApiSpec {
    /// The encoding of a supported version.
    #[inline]
    pub fn version(self, number: i16) -> Version {
        Version { number, flexible: number >= self.first_flexible }
    }
}

/// Generates the enums `ApiId` and `RequestBody`, and the messages of each API. One entry is:
///
/// ```text
/// api Produce(key 0, versions 3..=12, default 9, flexible 9..) {
///     request ProduceRequest<'a>, partitions in topics.partitions;
///     response ProduceResponse<'a>;
///
///     struct ProduceRequest<'a> { ... }
///     struct ProduceResponse<'a> { ... }
/// }
/// ```
///
/// Two parts are optional. Without `default`, the default version is the oldest. Without
/// `partitions in`, the request's `partition_count` is 0. The entry expands to:
///
/// * the variant `ApiId::Produce`, whose `spec` has the numbers in the parentheses;
/// * the variant `RequestBody::Produce(ProduceRequest<'a>)`, and the arm of `read` that decodes it;
/// * `impl RequestCodec for ProduceRequest`, whose `partition_count` adds up the length of
///   `partitions` in each element of `topics`;
/// * `impl ResponseCodec for ProduceResponse`;
/// * a call of `structs!` with the remaining lines.
macro_rules! messages {
    ($(
        $(#[$doc:meta])*
        api $api:ident(key $key:literal, versions $min:literal..=$max:literal,
            $(default $default:literal,)? flexible $flexible:literal..)
        {
            request $request:ident $(<$request_lifetime:lifetime>)?
                $(, partitions in $topics:ident.$partitions:ident)?;
            response $response:ident $(<$response_lifetime:lifetime>)?;
            $($structs:tt)*
        }
    )*) => {
        /// The Kafka APIs that this crate supports.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ApiId {
            $(
                $(#[$doc])*
                #[doc = concat!("Key ", $key, ", versions ", $min, " to ", $max, ".")]
                $api,
            )*
        }

        impl ApiId {
            /// Every supported API.
            pub const ALL: &[Self] = &[$(Self::$api),*];

            /// The API's name. It matches Kafka's specs, except for [`ApiId::FetchByName`].
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$api => stringify!($api),)*
                }
            }

            #[inline]
            pub(super) const fn spec(self) -> ApiSpec {
                match self {
                    $(Self::$api => ApiSpec {
                        key: $key,
                        min: $min,
                        max: $max,
                        // This picks the default version if one is given, and else the lowest.
                        default: [$($default,)? $min][0],
                        first_flexible: $flexible,
                    },)*
                }
            }

            /// The API with this key, if it supports this version.
            pub(super) fn find(key: i16, version: i16) -> Option<Self> {
                match (key, version) {
                    $(($key, $min..=$max) => Some(Self::$api),)*
                    _ => None,
                }
            }
        }

        /// A request of any supported API, borrowed from its frame.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[expect(missing_docs, reason = "each variant is named after its API")]
        pub enum RequestBody<'a> {
            $($api($request $(<$request_lifetime>)?),)*
        }

        impl<'a> RequestBody<'a> {
            pub(super) fn read(reader: &mut Reader<'a>, api: ApiId, version: i16) -> Decoded<Self> {
                match api {
                    $(ApiId::$api => {
                        let version = api.spec().version(version);
                        reader.message(stringify!($request), version).map(Self::$api)
                    })*
                }
            }

            /// The request's API.
            pub fn api(&self) -> ApiId {
                match self {
                    $(Self::$api(_) => ApiId::$api,)*
                }
            }

            /// How many partitions the request names, over all its topics.
            pub fn partitions(&self) -> usize {
                match self {
                    $(Self::$api(request) => request.partition_count(),)*
                }
            }
        }

        $(
            impl<'a> RequestCodec<'a> for $request $(<$request_lifetime>)? {
                const API_ID: ApiId = ApiId::$api;

                $(fn partition_count(&self) -> usize {
                    self.$topics.iter().map(|topic| topic.$partitions.len()).sum()
                })?
            }

            impl<'a> ResponseCodec<'a> for $response $(<$response_lifetime>)? {
                const API_ID: ApiId = ApiId::$api;
                const LABEL: &'static str = stringify!($response);
            }

            structs! { ApiId::$api.spec(); $($structs)* }
        )*
    };
}

/// Generates each struct of one API, and its `Codec`. The input is an [`ApiSpec`], and then structs
/// like this one:
///
/// ```text
/// struct OffsetValue<'a> {
///     [0..] offset: i64,
///     [3..] leader_epoch: i32 = -1,
///     ...
/// } unused {
///     [1] expire_timestamp: i64 = -1,
/// } tagged {
///     [4..] tag 0 topic_id: TopicId = TopicId::default(),
/// }
/// ```
///
/// The brackets hold a pattern for the versions that have the field, and `=` gives its value in the
/// other versions. An `unused` field is on the wire but not in the struct, and is always sent with
/// the value after `=`. The entry expands to a struct with `offset`, `leader_epoch` and `topic_id`,
/// and to a `Codec` whose `read` amounts to this:
///
/// ```text
/// let mut value = Self {
///     offset: i64::read(..)?,
///     leader_epoch: match version.number { 3.. => i32::read(..)?, _ => -1 },
///     topic_id: TopicId::default(),
/// };
/// if version.number == 1 { i64::read(..)?; }
/// // For each tagged field in the frame:
/// if matches!((tag, version.number), (0, 4..)) { value.topic_id = TopicId::read(..)?; }
/// ```
///
/// `write` and `min_size` go through the fields in the same order. A field has two more optional
/// parts. In `error "error_code": ErrorCode`, the string is Kafka's name for the field, which
/// decode errors report. In `offset: Offset as FetchOffset`, the type after `as` encodes the field.
macro_rules! structs {
    // The variables of unused fields begin with `unused_`, and those of tagged ones with `tagged_`.
    ($spec:expr; $(
        $(#[$meta:meta])*
        struct $name:ident $(<$lifetime:lifetime>)? {$(
            $(#[$doc:meta])*
            [$versions:pat] $field:ident $($label:literal)?: $ty:ty
                $(as $codec:ty)? $(= $default:expr)?,
        )*}
        $(unused {$(
            [$unused_versions:pat] $unused_field:ident: $unused_ty:ty = $unused_value:expr,
        )*})?
        $(tagged {$(
            $(#[$tagged_doc:meta])*
            [$tagged_versions:pat] tag $tag:literal $tagged_field:ident: $tagged_ty:ty
                $(as $tagged_codec:ty)? = $tagged_default:expr,
        )*})?
    )*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name $(<$lifetime>)? {
            $(
                $(#[$doc])*
                #[doc = concat!("Versions `", stringify!($versions), "`.")]
                pub $field: $ty,
            )*
            $($(
                $(#[$tagged_doc])*
                #[doc = concat!("Tag ", $tag, ", versions `", stringify!($tagged_versions), "`.")]
                pub $tagged_field: $tagged_ty,
            )*)?
        }

        $(const _: () = assert!(ascending(&[$($tag),*]), "list the tags in ascending order");)?

        // In tests, each struct can also make a sample of itself, and list its values by name.
        #[cfg(test)]
        const _: () = {
            use $crate::tests::every::{Leaves, Sample, Source};

            impl $(<$lifetime>)? Sample for $name $(<$lifetime>)? {
                fn sample(source: &mut Source) -> Self {
                    Self {
                        $($field: Sample::sample(source),)*
                        $($($tagged_field: Sample::sample(source),)*)?
                    }
                }

                fn leaves(&self, _: &str, leaves: &mut Leaves) {
                    $(self.$field.leaves([$($label,)? stringify!($field)][0], leaves);)*
                    $($(self.$tagged_field.leaves(stringify!($tagged_field), leaves);)*)?
                }
            }
        };

        impl<'a> Codec<'a> for $name $(<$lifetime>)? {
            #[inline]
            fn min_size(version: Version) -> usize {
                // In a flexible version, the count of the tagged fields takes at least one byte.
                let tag_count_size = usize::from(version.flexible);
                tag_count_size $(+ match version.number {
                    $versions => <codec!($ty $(as $codec)?)>::min_size(version),
                    _ => 0,
                })* $($(+ match version.number {
                    $unused_versions => <$unused_ty>::min_size(version),
                    _ => 0,
                })*)?
            }

            fn read(reader: &mut Reader<'a>, _: &'static str, version: Version) -> Decoded<Self> {
                #[allow(unused_mut, reason = "only tagged fields are assigned later")]
                let mut value = Self {
                    $($field: match version.number {
                        $versions => {
                            // This picks Kafka's name if one is given, and else the field's own.
                            let label = [$($label,)? stringify!($field)][0];
                            <codec!($ty $(as $codec)?)>::read(reader, label, version)?
                        }
                        _ => field_default!($spec, $versions, $field $(= $default)?),
                    },)*
                    $($($tagged_field: $tagged_default,)*)?
                };
                $($(if matches!(version.number, $unused_versions) {
                    <$unused_ty>::read(reader, stringify!($unused_field), version)?;
                })*)?

                // The closure returns whether it knows the tag. The reader skips an unknown one.
                #[allow(unused_variables, reason = "most structs have no tagged field")]
                reader.tagged_fields(version, |tag, reader| {
                    $($(if matches!((tag, version.number), ($tag, $tagged_versions)) {
                        let label = stringify!($tagged_field);
                        value.$tagged_field = <codec!($tagged_ty $(as $tagged_codec)?)>::read(
                            reader, label, version,
                        )?;
                        return Ok(true);
                    })*)?
                    Ok(false)
                })?;
                Ok(value)
            }

            fn write(value: &Self, out: &mut Vec<u8>, version: Version) {
                $(if matches!(version.number, $versions) {
                    <codec!($ty $(as $codec)?)>::write(&value.$field, out, version);
                })*
                $($(if matches!(version.number, $unused_versions) {
                    <$unused_ty>::write(&$unused_value, out, version);
                })*)?

                if version.flexible {
                    // As in Kafka, a tagged field is sent only if it differs from its default. For
                    // each one, a `bool` with the field's own name says whether it is sent.
                    $($(let $tagged_field = matches!(version.number, $tagged_versions)
                        && value.$tagged_field != $tagged_default;)*)?

                    // The count of those fields comes first.
                    write_varint(out, 0 $($(+ u32::from($tagged_field))*)?);
                    $($(if $tagged_field {
                        write_tagged_field(out, $tag, |out| {
                            <codec!($tagged_ty $(as $tagged_codec)?)>::write(
                                &value.$tagged_field, out, version,
                            );
                        });
                    })*)?
                }
            }
        }
    )*};
    // Without `visibility(..)`, the structs are `pub`.
    ($spec:expr; $($structs:tt)*) => {
        structs! { visibility(pub) $spec; $($structs)* }
    };
}

/// The type whose `Codec` encodes a field. `codec!(Offset as FetchOffset)` expands to
/// `FetchOffset`, and `codec!(Offset)` to `Offset`.
macro_rules! codec {
    ($ty:ty) => {
        $ty
    };
    ($ty:ty as $codec:ty) => {
        $codec
    };
}

/// The value of a field in a version that lacks it. `field_default!(VALUES, 3.., leader_epoch =
/// -1)` expands to `-1`. Without a default it expands to `unreachable!()`, and fails to compile
/// unless every supported version has the field.
macro_rules! field_default {
    ($spec:expr, $versions:pat, $field:ident = $default:expr) => {
        $default
    };
    ($spec:expr, $versions:pat, $field:ident) => {{
        const _: () = assert!(
            matches!(($spec.min, $spec.max), ($versions, $versions)),
            concat!("a supported version lacks `", stringify!($field), "`: give it a default"),
        );
        unreachable!()
    }};
}

pub(super) const fn ascending(tags: &[u32]) -> bool {
    match tags {
        [first, rest @ ..] if !rest.is_empty() => *first < rest[0] && ascending(rest),
        _ => true,
    }
}

pub(super) use {codec, field_default, messages, structs};
