//! Access lists as text.

use std::fmt::Write;

use pickbox_types::access_list::{AccessList, Principal, RIGHTS};

/// An access list in the text form of acl(5). `mode` is that of the file, or zero for a default list.
#[must_use]
pub fn list_text(mode: u16, list: &AccessList<Principal>) -> String {
    let mode = mode | list.mode;
    let named = |tag: &str, people: &[(Principal, u16)]| -> Vec<String> {
        let real = people.iter().filter(|(who, _)| !who.is_placeholder());
        real.map(|(who, rights)| entry(tag, &qualifier(who), *rights)).collect()
    };
    let entries = [
        vec![entry("user", "", mode >> 6)],
        named("user", &list.users),
        vec![entry("group", "", mode >> 3)],
        named("group", &list.groups),
        list.mask.map(|mask| entry("mask", "", mask)).into_iter().collect(),
        vec![entry("other", "", mode)],
    ];
    entries.concat().join(",")
}

fn entry(tag: &str, who: &str, rights: u16) -> String {
    let letter = |(bit, letter)| if rights & RIGHTS & bit == 0 { '-' } else { letter };
    format!("{tag}:{who}:{}", String::from_iter([(4, 'r'), (2, 'w'), (1, 'x')].map(letter)))
}

/// A user or group. What would end the field is written in octal, as getfacl(1) does it.
fn qualifier(who: &Principal) -> String {
    let name = match who {
        Principal::Name(name) => name,
        Principal::Number(id) => return id.to_string(),
    };
    let mut text = String::new();
    for char in name.chars() {
        if char.is_ascii_control() || " ,:#\\".contains(char) {
            // Writing to a String cannot fail.
            let _ = write!(text, "\\{:03o}", u32::from(char));
        } else {
            text.push(char);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: `getfacl` of such a file.
    #[test]
    fn an_access_list_is_written_as_getfacl_writes_it() {
        let users = vec![(Principal::Name("a b,c".to_owned()), 4), (Principal::Number(7777), 6)];
        let groups = vec![(Principal::Name("AD\\staff".to_owned()), 5)];
        // The mask hides that the owning group may write.
        let list = AccessList { mode: 0o020, mask: Some(4), users, groups };
        assert_eq!(
            list_text(0o640, &list),
            "user::rw-,user:a\\040b\\054c:r--,user:7777:rw-,group::rw-,group:AD\\134staff:r-x,mask::r--,other::---"
        );
    }
}
