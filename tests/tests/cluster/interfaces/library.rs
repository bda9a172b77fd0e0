//! What programs link: lists in Rust, which have to compile.

/// `Type { field: Kind };`: the field is there to be read.
macro_rules! fields {
    ($($type:ident { $field:ident: $kind:ty };)*) => {
        $(const _: fn(&$type) -> &$kind = |it| &it.$field;)*
    };
}

/// `Type::Variant { field: Kind, ... };`: the variant has at least these fields.
macro_rules! variants {
    ($($type:ident::$variant:ident { $($field:ident: $kind:ty),* };)*) => {
        $(const _: fn($type) = |it| {
            if let $type::$variant { $($field,)* .. } = it {
                $(let _: $kind = $field;)*
            }
        };)*
    };
}

/// `Type { field ... };`: the struct has no other fields.
macro_rules! all_fields {
    ($($type:ident { $($field:ident)* };)*) => {
        $(const _: fn(&$type) = |$type { $($field: _),* }| {};)*
    };
}

/// `Type { Variant ... };`: the enum has no other variants.
macro_rules! all_variants {
    ($($type:ident { $($variant:ident)* };)*) => {
        $(const _: fn(&$type) = |($($type::$variant { .. })|*)| {};)*
    };
}

#[path = "../../../interfaces/codes.rs"]
mod codes;
#[path = "../../../interfaces/complete_types.rs"]
mod complete_types;
#[path = "../../../interfaces/file_client.rs"]
mod file_client;
#[path = "../../../interfaces/raft_core.rs"]
mod raft_core;

#[test]
fn codes_of_errors_are_called_as_in_a_release() {
    for (code, word) in codes::CODES {
        assert_eq!(code.to_string(), *word);
        assert_eq!(pickbox_admin::Code::from_word(word), Some(*code));
    }
}
