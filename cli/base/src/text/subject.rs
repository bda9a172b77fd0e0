//! The folder that the messages of a thread are about.
//!
//! An error is printed long after its session has ended, and most code that words a message has no session. So the
//! code that chooses the folder notes it here, once.

use std::cell::{LazyCell, RefCell};
use std::path::Path;
use std::rc::Rc;

use pickbox_admin::advice::{Adviser, inert, needs_folder};

use crate::installed::mark::adviser_of;

type LazyAdviser = LazyCell<Adviser, Box<dyn FnOnce() -> Adviser>>;

thread_local! {
    static SUBJECT: RefCell<Option<Rc<LazyAdviser>>> = const { RefCell::new(None) };
}

/// Makes a folder the subject. `adviser` is called when the first message advises a command.
pub fn set(adviser: impl FnOnce() -> Adviser + 'static) {
    SUBJECT.set(Some(Rc::new(LazyCell::new(Box::new(adviser)))));
}

/// The same for a folder of this host whose daemon may not run.
pub fn set_folder(top: &Path) {
    let top = top.to_owned();
    set(move || adviser_of(&top));
}

/// A message with its commands completed for the subject, if there is one.
#[must_use]
pub fn advised(message: &str) -> String {
    if needs_folder(message) {
        adviser().message(&with_inert_arguments(message))
    } else {
        message.to_owned()
    }
}

/// The adviser for the subject. Without one it leaves all commands as they are.
#[must_use]
pub fn adviser() -> Adviser {
    SUBJECT.with_borrow(Clone::clone).map_or_default(|lazy| Adviser::clone(&lazy))
}

/// Many messages repeat a word of the command line.
fn with_inert_arguments(message: &str) -> String {
    let arguments = std::env::args_os().filter_map(|word| word.into_string().ok());
    arguments.fold(message.to_owned(), |message, word| message.replace(&word, &inert(&word)))
}
