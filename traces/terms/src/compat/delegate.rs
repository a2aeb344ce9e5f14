//! Macros by which a facade passes its calls on.
//!
//! The facade is the API of release 0.2, whose *closed* types are frozen. It converts them to the
//! *open* types of the same name, which can grow and do the work.

/// Defines functions that call those of the same name in a module or a type.
///
/// A mark after an argument or a result says how it is converted. The last rules list the marks.
#[doc(hidden)]
#[macro_export]
macro_rules! delegate {
    (
        to $target:ident;
        $(
            $(#[$meta:meta])*
            fn $name:ident $(<$parameter:ident: $bound:ident>)?
                ($($argument:ident: $type:ty $(as $pass:ident)?),* $(,)?)
                -> $result:ty $(as $mark:ident)?;
        )*
    ) => {$(
        $(#[$meta])*
        #[inline]
        pub fn $name $(<$parameter: $bound>)? ($($argument: $type),*) -> $result {
            $crate::delegate!(
                @result $target::$name $(::<$parameter>)?
                ($($crate::delegate!(@pass $argument $($pass)?)),*)
                $(, $mark)?
            )
        }
    )*};
    (@pass $value:ident) => { $value };
    (@pass $value:ident open) => { $crate::compat::Released::to_open(&$value) };
    (@pass $value:ident open_ref) => { &$crate::compat::Released::to_open($value) };
    (@pass $value:ident open_slice) => { &$crate::compat::all_open($value) };
    (@pass $value:ident open_system) => { $value.as_open() };
    (@pass $value:ident inner) => { $value.0 };
    (@pass $value:ident inner_ref) => { &$value.0 };
    (@pass $value:ident inner_mut) => { &mut $value.0 };
    (@result $value:expr) => { $value };
    (@result $value:expr, wrapped) => { $value.map(Self) };
    (@result $value:expr, open_error) => {
        $value.map_err(|error| $crate::compat::released(&error))
    };
    (@result $value:expr, $mark:ident) => { $crate::closed!(@from_open &$value, $mark) };
}

/// Defines the former names of methods.
#[doc(hidden)]
#[macro_export]
macro_rules! renamed {
    ($(
        $(#[$meta:meta])*
        fn $former:ident => $today:ident $(<$parameter:ident $(: $bound:ident)?>)?
            ($($argument:ident: $type:ty),* $(,)?) -> $result:ty;
    )*) => {$(
        $(#[$meta])*
        #[deprecated = concat!("renamed to `", stringify!($today), "`")]
        #[inline]
        pub fn $former $(<$parameter $(: $bound)?>)? ($($argument: $type),*) -> $result {
            Self::$today($($argument),*)
        }
    )*};
}
