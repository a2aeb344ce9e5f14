//! Macros by which a facade passes its calls on.
//!
//! The facade is the API of release 0.2, whose *closed* types are frozen. It converts them to the
//! *open* types of the same name, which can grow and do the work.

/// Defines functions that call those of the same name in a module or a type.
///
/// A mark after an argument or a result says how it is converted. For example,
///
/// ```text
/// delegate! {
///     to Open;
///     fn for_trace(trace: &Trace as open_ref) -> Result<Self, AdapterError> as wrapped;
/// }
/// ```
///
/// expands to:
///
/// ```text
/// pub fn for_trace(trace: &Trace) -> Result<Self, AdapterError> {
///     Open::for_trace(&trace.to_open()).map(Self)
/// }
/// ```
///
/// The rules that start with `@pass` and `@result` are internal, and define the marks.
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

    // An argument without a mark is passed as it is.
    (@pass $value:ident) => { $value };

    // A closed value, a reference to one, or a slice of them is converted.
    (@pass $value:ident open) => { $crate::compat::Released::to_open(&$value) };
    (@pass $value:ident open_ref) => { &$crate::compat::Released::to_open($value) };
    (@pass $value:ident open_slice) => { &$crate::compat::all_open($value) };

    // A closed system lends the open one through its own method.
    (@pass $value:ident open_system) => { $value.as_open() };

    // A newtype around the open type is unwrapped.
    (@pass $value:ident inner) => { $value.0 };
    (@pass $value:ident inner_ref) => { &$value.0 };
    (@pass $value:ident inner_mut) => { &mut $value.0 };

    // A result without a mark is returned as it is.
    (@result $value:expr) => { $value };

    // An open value inside a `Result` or an `Option` is wrapped in the newtype `Self`.
    (@result $value:expr, wrapped) => { $value.map(Self) };

    // Only the error of a `Result` is converted to its closed type.
    (@result $value:expr, open_error) => {
        $value.map_err(|error| $crate::compat::released(&error))
    };

    // With `open`, the whole result is converted. Any other mark names a module that converts it
    // with its `from_open`.
    (@result $value:expr, $mark:ident) => { $crate::closed!(@from_open &$value, $mark) };
}

/// Defines the former names of methods.
///
/// The entry `fn runs => is_running(self: &Self, id: Node) -> bool;` expands to:
///
/// ```text
/// #[deprecated = "renamed to `is_running`"]
/// pub fn runs(self: &Self, id: Node) -> bool {
///     Self::is_running(self, id)
/// }
/// ```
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
