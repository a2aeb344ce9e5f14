//! Conversion between the closed types of a release and the open ones.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work.

use std::collections::BTreeMap;
use std::sync::Arc;

/// A closed type of a release, which stands for an open type.
pub trait Released: Sized {
    /// The open type.
    type Open;

    /// Converts to the open type. What the release did not have gets the value that it implied.
    fn to_open(&self) -> Self::Open;

    /// Converts from the open type, and drops the fields that the release did not have.
    ///
    /// # Panics
    ///
    /// Panics on a variant that the release did not have.
    fn from_open(open: &Self::Open) -> Self;
}

/// Short for [`Released::from_open`].
pub fn released<T: Released>(open: &T::Open) -> T {
    T::from_open(open)
}

/// Converts each item to its open type.
pub fn all_open<T: Released>(items: &[T]) -> Vec<T::Open> {
    items.iter().map(T::to_open).collect()
}

impl<T: Released> Released for Vec<T> {
    type Open = Vec<T::Open>;

    fn to_open(&self) -> Self::Open {
        all_open(self)
    }

    fn from_open(open: &Self::Open) -> Self {
        open.iter().map(released).collect()
    }
}

impl<T: Released> Released for Option<T> {
    type Open = Option<T::Open>;

    fn to_open(&self) -> Self::Open {
        self.as_ref().map(T::to_open)
    }

    fn from_open(open: &Self::Open) -> Self {
        open.as_ref().map(released)
    }
}

impl<T: Released> Released for Box<T> {
    type Open = Box<T::Open>;

    fn to_open(&self) -> Self::Open {
        Box::new(T::to_open(self))
    }

    fn from_open(open: &Self::Open) -> Self {
        Box::new(T::from_open(open))
    }
}

impl<T: Released> Released for Arc<T> {
    type Open = Arc<T::Open>;

    fn to_open(&self) -> Self::Open {
        Arc::new(T::to_open(self))
    }

    fn from_open(open: &Self::Open) -> Self {
        Arc::new(T::from_open(open))
    }
}

impl<Key: Copy + Ord, T: Released> Released for BTreeMap<Key, T> {
    type Open = BTreeMap<Key, T::Open>;

    fn to_open(&self) -> Self::Open {
        self.iter().map(|(key, value)| (*key, value.to_open())).collect()
    }

    fn from_open(open: &Self::Open) -> Self {
        open.iter().map(|(key, value)| (*key, released(value))).collect()
    }
}

impl<T: Released, E: Clone> Released for Result<T, E> {
    type Open = Result<T::Open, E>;

    fn to_open(&self) -> Self::Open {
        self.as_ref().map(T::to_open).map_err(E::clone)
    }

    fn from_open(open: &Self::Open) -> Self {
        open.as_ref().map(released).map_err(E::clone)
    }
}

impl<Label: Clone, T: Released> Released for (Label, T) {
    type Open = (Label, T::Open);

    fn to_open(&self) -> Self::Open {
        (self.0.clone(), self.1.to_open())
    }

    fn from_open(open: &Self::Open) -> Self {
        (open.0.clone(), released(&open.1))
    }
}

/// Defines a closed struct or enum, and implements [`Released`] field by field.
///
/// A field is cloned, or converted if it is marked `as open`. Any other mark names a module with
/// its own `to_open` and `from_open`. After `else`, a struct gives a value to each field that only
/// the open type has. For example:
///
/// ```text
/// pub struct ControllerView for crate::ControllerView {
///     image: Image as open,
///     last_broker_epoch: u8,
/// } else {
///     dispute: None,
/// }
/// ```
///
/// This defines a struct with the two public fields. Its `from_open` leaves out `dispute`, and its
/// `to_open` returns:
///
/// ```text
/// crate::ControllerView {
///     image: self.image.to_open(),
///     last_broker_epoch: self.last_broker_epoch.clone(),
///     dispute: None,
/// }
/// ```
///
/// An enum converts each variant to the one of the same name. The fields of a tuple variant are
/// given names, as in `Broker(broker: BrokerView as open)`, which only the conversions use. After
/// `else`, `RECOVER => ElectByLogs` pairs the closed constant `RECOVER` with an open variant.
#[doc(hidden)]
#[macro_export]
macro_rules! closed {
    // A struct.
    (
        $(#[$meta:meta])*
        pub struct $name:ident for $open:ty {
            $($(#[$field_meta:meta])* $field:ident: $type:ty $(as $mark:ident)?,)*
        } $(else { $($added:ident: $value:expr,)* })?
    ) => {
        $(#[$meta])*
        pub struct $name {
            $($(#[$field_meta])* pub $field: $type,)*
        }

        impl $crate::compat::Released for $name {
            type Open = $open;

            #[inline]
            fn to_open(&self) -> Self::Open {
                Self::Open {
                    $($field: $crate::closed!(@to_open &self.$field $(, $mark)?),)*
                    $($($added: $value,)*)?
                }
            }

            #[inline]
            fn from_open(open: &Self::Open) -> Self {
                Self { $($field: $crate::closed!(@from_open &open.$field $(, $mark)?),)* }
            }
        }
    };

    // An enum. Each variant has named fields, or tuple fields, or none.
    (
        $(#[$meta:meta])*
        pub enum $name:ident for $open:ty {
            $($variant:ident
                $({ $($(#[$field_meta:meta])* $field:ident: $type:ty $(as $mark:ident)?),* $(,)? })?
                $(($($item:ident: $item_type:ty $(as $item_mark:ident)?),*))?,
            )*
        } $(else { $($former:ident => $today:ident,)* })?
    ) => {
        $(#[$meta])*
        pub enum $name {
            $($variant $({ $($(#[$field_meta])* $field: $type),* })? $(($($item_type),*))?,)*
        }

        impl $crate::compat::Released for $name {
            type Open = $open;

            #[inline]
            fn to_open(&self) -> Self::Open {
                match self {
                    $($(&Self::$former => Self::Open::$today,)*)?
                    $(Self::$variant $({ $($field),* })? $(($($item),*))? => Self::Open::$variant
                        $({ $($field: $crate::closed!(@to_open $field $(, $mark)?)),* })?
                        $(($($crate::closed!(@to_open $item $(, $item_mark)?)),*))?,
                    )*
                }
            }

            #[allow(unreachable_patterns, reason = "the open type may have no more variants yet")]
            #[inline]
            fn from_open(open: &Self::Open) -> Self {
                match open {
                    $($(Self::Open::$today => Self::$former,)*)?
                    $(Self::Open::$variant $({ $($field),* })? $(($($item),*))? => Self::$variant
                        $({ $($field: $crate::closed!(@from_open $field $(, $mark)?)),* })?
                        $(($($crate::closed!(@from_open $item $(, $item_mark)?)),*))?,
                    )*
                    _ => panic!("{open:?} is newer than the closed `{}`", stringify!($name)),
                }
            }
        }
    };

    // The rules above use these to convert one field, according to its mark. The direction is
    // `to_open` or `from_open`.
    (@$direction:ident $value:expr) => { Clone::clone($value) };
    (@$direction:ident $value:expr, open) => { $crate::compat::Released::$direction($value) };
    (@$direction:ident $value:expr, $module:ident) => { $module::$direction($value) };
}

/// Defines a closed enum without fields, and a table of its ids and sentences.
///
/// `closed_table! { Progress for today::Progress, PROGRESS; CanSettle, }` defines
/// `enum Progress { CanSettle }` with its conversions, and the constant `PROGRESS`. That has a row
/// `(variant, id, sentence)` for each variant, with the texts of the open type.
macro_rules! closed_table {
    ($name:ident for $open:ty, $table:ident; $($variant:ident,)*) => {
        $crate::closed! {
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
            #[repr(u8)]
            pub enum $name for $open { $($variant,)* }
        }

        pub const $table: [($name, &str, &str); [$($name::$variant),*].len()] =
            [$(($name::$variant, <$open>::$variant.id(), <$open>::$variant.sentence())),*];

        impl $name {
            pub fn id(self) -> &'static str {
                $table[self as usize].1
            }

            pub fn by_id(id: &str) -> Option<Self> {
                $table.iter().find(|row| row.1 == id).map(|row| row.0)
            }

            pub fn sentence(self) -> &'static str {
                $table[self as usize].2
            }
        }
    };
}

pub(super) use closed_table;

/// Gives a closed type the methods of its open type that take and return no closed type.
///
/// `same_methods! { BrokerView: fn leads() -> Option<u8>; }` defines, on the closed `BrokerView`,
/// `pub fn leads(&self) -> Option<u8> { self.to_open().leads() }`.
macro_rules! same_methods {
    ($name:ident: $(fn $method:ident($($arg:ident: $type:ty),*) -> $result:ty;)*) => {
        impl $name {$(
            #[inline]
            pub fn $method(&self $(, $arg: $type)*) -> $result {
                $crate::compat::Released::to_open(self).$method($($arg),*)
            }
        )*}
    };
}

pub(super) use same_methods;
