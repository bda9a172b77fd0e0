//! Reads the answers of later versions, whose enums may have words that this one lacks.
//!
//! Programs match on all variants, so the enums cannot get one for that case. An unknown word is read as the variant that
//! promises the least.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::{Error, Value};

/// The word that stands for unknown ones, by the name of the enum.
const FALLBACKS: [(&str, &str); 22] = [
    ("ChangeNote", "existing"),
    ("ClusterVerdict", "degraded"),
    ("CutMode", "off"),
    ("CutTrouble", "unreadable"),
    ("Ended", "replaced"),
    ("HookState", "pending"),
    ("HookStep", "command"),
    ("HookTrigger", "changes"),
    ("HostTrouble", "not-ready"),
    ("MemberRole", "learner"),
    ("MoveFailure", "unsent"),
    ("PauseAnswer", "no-turn"),
    ("Reached", "silent"),
    ("Role", "learner"),
    ("ScrubKind", "scrub"),
    ("ServiceOrder", "stop"),
    ("ServiceState", "down"),
    ("SnapshotKind", "manual"),
    ("TurnEnd", "released"),
    ("TurnPhase", "starting"),
    ("Watcher", "degraded"),
    ("WorkKind", "placing"),
];

/// Parses an answer. If it does not fit in either way, the error is that of the exact reading.
pub(super) fn from_str<T: DeserializeOwned>(json: &str) -> Result<T, Error> {
    serde_json::from_str(json).or_else(|error| {
        serde_json::from_str(json).and_then(|it| T::deserialize(Lenient(it))).or(Err(error))
    })
}

struct Lenient(Value);

impl IntoDeserializer<'_, Error> for Lenient {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Lenient {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(all) => {
                SeqDeserializer::new(all.into_iter().map(Self)).deserialize_any(visitor)
            }
            Value::Object(all) => {
                MapDeserializer::new(all.into_iter().map(|(key, it)| (key, Self(it))))
                    .deserialize_any(visitor)
            }
            plain => plain.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let word = self.0.as_str().or_else(|| Some(self.0.as_object()?.keys().next()?));
        let is_unknown = word.is_some_and(|it| !variants.contains(&it));
        let fallback = FALLBACKS.iter().find(|(it, _)| is_unknown && *it == name);
        fallback
            .map_or(self.0, |(_, word)| (*word).into())
            .deserialize_enum(name, variants, visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::cuts::{CutMode, CutTrouble, PauseAnswer};
    use pickbox_types::hook_status::{HookState, HookStep, HookTrigger};
    use pickbox_types::node_status::{Watcher, WorkKind};
    use pickbox_types::past::ChangeNote;
    use pickbox_types::scrub::ScrubKind;
    use pickbox_types::services::{
        HostTrouble, MoveFailure, ServiceOrder, ServiceState, TurnEnd, TurnPhase,
    };
    use pickbox_types::snapshots::SnapshotKind;

    use super::*;
    use crate::files::Ended;
    use crate::node_report::Reached;
    use crate::status::{MemberRole, Role};
    use crate::{ClusterVerdict, StatusReport};

    #[test]
    fn each_enum_takes_an_unknown_word_with_and_without_a_value() {
        macro_rules! check {
            ($($name:ident)*) => {$(
                for json in [r#"["later"]"#, r#"[{"later": {"since": 7}}]"#] {
                    assert!(from_str::<Vec<Option<$name>>>(json).is_ok(), stringify!($name));
                }
            )*};
        }
        check!(ChangeNote ClusterVerdict CutMode CutTrouble Ended HookState HookStep HookTrigger HostTrouble MemberRole);
        check!(MoveFailure PauseAnswer Reached Role ScrubKind ServiceOrder ServiceState SnapshotKind TurnEnd TurnPhase);
        check!(Watcher WorkKind);
        assert!(from_str::<Role>("7").is_err());
    }

    #[test]
    fn the_rest_of_a_later_status_is_read_as_it_is() {
        let report = crate::status::tests::healthy();
        let mut json = serde_json::to_value(&report).unwrap();
        (json["verdict"], json["later"]) = ("later".into(), 7.into());
        let read: StatusReport = from_str(&json.to_string()).unwrap();
        assert_eq!(read, StatusReport { verdict: ClusterVerdict::Degraded, ..report });
    }
}
