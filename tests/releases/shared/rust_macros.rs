//! Macros that use the items of a Rust API as a program would. The parent of a calling module must
//! import [`any`] and [`sendable`].

/// Builds each struct by a literal with exactly these fields.
macro_rules! structs {
    ($($name:ident { $($field:tt: $type:ty),* $(,)? })*) => {$(
        const _: fn() -> $name = || $name { $($field: super::any::<$type>()),* };
    )*};
}

/// Builds each variant, and matches the enum without a wildcard.
macro_rules! enums {
    ($($name:ident { $($variant:ident $({ $($field:tt: $type:ty),* $(,)? })?,)* })*) => {$(
        const _: fn($name) -> $name = |value| match value {$(
            $name::$variant { .. } => $name::$variant { $($($field: super::any::<$type>()),*)? },
        )*};
    )*};
}

/// Reads these fields of each `non_exhaustive` struct.
macro_rules! growing_structs {
    ($($name:ident { $($field:ident: $type:ty),* $(,)? })*) => {$(
        const _: fn($name) = |value| { $(let _: $type = value.$field;)* };
    )*};
}

/// Builds these variants of each `non_exhaustive` enum.
macro_rules! growing_enums {
    ($($name:ident { $($variant:ident $({ $($field:tt: $type:ty),* })?,)* })*) => {$($(
        const _: fn() -> $name = || $name::$variant { $($($field: super::any::<$type>()),*)? };
    )*)*};
}

/// Calls each function of the types with these parameters and this result. `This` is the type. The
/// future of an `async fn` must be `Send`.
macro_rules! functions {
    (@of $type:ty, {
        $(fn $name:ident($($parameter:ident: $kind:ty),* $(,)?) $(-> $result:ty)?;)*
        $(async fn $later:ident($($input:ident: $input_kind:ty),* $(,)?) -> $output:ty;)*
    }) => {
        const _: () = {
            type This = $type;
            $(fn $name($($parameter: $kind),*) $(-> $result)? {
                This::$name($($parameter),*)
            })*
            $(async fn $later($($input: $input_kind),*) -> $output {
                super::sendable(This::$later($($input),*)).await
            })*
        };
    };
    ($($($type:ty),+: $functions:tt)*) => {$($(
        functions!(@of $type, $functions);
    )+)*};
}

/// Requires that the types implement the traits.
macro_rules! traits {
    (@of $type:ty, [$($bounds:tt)*]) => {
        const _: () = {
            const fn implements<T: $($bounds)* + Send + Sync>() {}
            implements::<$type>()
        };
    };
    ($($($type:ty),+: $bounds:tt;)*) => {$($(
        traits!(@of $type, $bounds);
    )+)*};
}

pub fn any<T>() -> T {
    unreachable!("this code is only compiled")
}

pub fn sendable<F: Future + Send>(future: F) -> F {
    future
}
