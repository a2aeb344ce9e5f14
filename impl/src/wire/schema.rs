//! The macro that turns a message description into structs, codecs and dispatch.
//!
//! The notation is explained at the top of `messages.rs`. `messages!` generates the enums that have
//! a variant per API, and calls `structs!` to generate each API's structs. A struct looks like
//! this:
//!
//! ```text
//! struct Example {
//!     [3..] error "error_code": ErrorCode = ErrorCode::None,  // versions, Kafka's name, default
//!     [0..] offset: Offset as FetchOffset,                    // encoded by another `Codec`
//! } unused {
//!     [10..] timeout_ms: i32 = 0,                             // skipped, and sent with this value
//! } tagged {
//!     [12..] tag 0 leader: Leader = Leader::default(),        // a tagged field (KIP-482)
//! }
//! ```
//!
//! In `structs!`, the variables of unused fields begin with `u_`, and those of tagged ones with
//! `t_`.

use super::codec::Version;

/// An API's key and supported versions.
#[derive(Clone, Copy)]
pub(super) struct ApiSpec {
    pub key: i16,
    pub min: i16,
    pub max: i16,
    pub default: i16,
    pub first_flexible: i16,
}

impl ApiSpec {
    /// The encoding of a supported version.
    #[inline]
    pub fn version(self, number: i16) -> Version {
        Version { number, flexible: number >= self.first_flexible }
    }
}

macro_rules! messages {
    ($(
        $(#[$doc:meta])*
        $vis:vis api $api:ident(key $key:literal, versions $min:literal..=$max:literal,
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
        #[non_exhaustive]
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
        #[non_exhaustive]
        #[expect(missing_docs, reason = "each variant is named after its API")]
        #[expect(private_interfaces, reason = "the fields of a newer request are not released")]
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

            structs! { visibility($vis) ApiId::$api.spec(); $($structs)* }
        )*
    };
}

/// Generates each struct of one API, and its `Codec`. The structs are `pub` unless a visibility is
/// given.
macro_rules! structs {
    (visibility($vis:vis) $spec:expr; $(
        $(#[$meta:meta])*
        struct $name:ident $(<$lifetime:lifetime>)? {$(
            $(#[$doc:meta])*
            [$versions:pat] $field:ident $($label:literal)?: $ty:ty
                $(as $codec:ty)? $(= $default:expr)?,
        )*}
        $(unused {$([$u_versions:pat] $u_field:ident: $u_ty:ty = $u_value:expr,)*})?
        $(tagged {$(
            $(#[$t_doc:meta])*
            [$t_versions:pat] tag $tag:literal $t_field:ident: $t_ty:ty
                $(as $t_codec:ty)? = $t_default:expr,
        )*})?
    )*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        $vis struct $name $(<$lifetime>)? {
            $(
                $(#[$doc])*
                #[doc = concat!("Versions `", stringify!($versions), "`.")]
                pub $field: $ty,
            )*
            $($(
                $(#[$t_doc])*
                #[doc = concat!("Tag ", $tag, ", versions `", stringify!($t_versions), "`.")]
                pub $t_field: $t_ty,
            )*)?
        }

        $(const _: () = assert!(ascending(&[$($tag),*]), "list the tags in ascending order");)?

        #[cfg(test)]
        const _: () = {
            use $crate::wire::tests::every::{Leaves, Sample, Source};

            impl $(<$lifetime>)? Sample for $name $(<$lifetime>)? {
                fn sample(source: &mut Source) -> Self {
                    Self {
                        $($field: Sample::sample(source),)*
                        $($($t_field: Sample::sample(source),)*)?
                    }
                }

                fn leaves(&self, _: &str, leaves: &mut Leaves) {
                    $(self.$field.leaves([$($label,)? stringify!($field)][0], leaves);)*
                    $($(self.$t_field.leaves(stringify!($t_field), leaves);)*)?
                }
            }
        };

        impl<'a> Codec<'a> for $name $(<$lifetime>)? {
            #[inline]
            fn min_size(version: Version) -> usize {
                let tag_count = usize::from(version.flexible);
                tag_count $(+ match version.number {
                    $versions => <codec!($ty $(as $codec)?)>::min_size(version),
                    _ => 0,
                })* $($(+ match version.number {
                    $u_versions => <$u_ty>::min_size(version),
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
                    $($($t_field: $t_default,)*)?
                };
                $($(if matches!(version.number, $u_versions) {
                    <$u_ty>::read(reader, stringify!($u_field), version)?;
                })*)?
                #[allow(unused_variables, reason = "most structs have no tagged field")]
                reader.tagged_fields(version, |tag, reader| {
                    $($(if matches!((tag, version.number), ($tag, $t_versions)) {
                        let label = stringify!($t_field);
                        value.$t_field =
                            <codec!($t_ty $(as $t_codec)?)>::read(reader, label, version)?;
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
                $($(if matches!(version.number, $u_versions) {
                    <$u_ty>::write(&$u_value, out, version);
                })*)?
                if version.flexible {
                    // As in Kafka, a tagged field is sent only if it differs from its default.
                    $($(let $t_field =
                        matches!(version.number, $t_versions) && value.$t_field != $t_default;)*)?
                    write_varint(out, 0 $($(+ u32::from($t_field))*)?);
                    $($(if $t_field {
                        write_tagged_field(out, $tag, |out| {
                            <codec!($t_ty $(as $t_codec)?)>::write(&value.$t_field, out, version);
                        });
                    })*)?
                }
            }
        }
    )*};
    ($spec:expr; $($structs:tt)*) => {
        structs! { visibility(pub) $spec; $($structs)* }
    };
}

/// The type whose `Codec` encodes a field: the one after `as`, or else the field's own.
macro_rules! codec {
    ($ty:ty) => {
        $ty
    };
    ($ty:ty as $codec:ty) => {
        $codec
    };
}

/// The value of a field in a version that lacks it. A missing default is a compile error, unless
/// every supported version has the field.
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
