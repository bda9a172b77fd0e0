//! The number of a member in JSON.
//!
//! The released `MemberReport` has no room for a field, so its number keeps the mark of a witness. JSON has the number
//! that people see, and `is_witness`.

use pickbox_raft_core::ids::NodeId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
struct NumberFields {
    number: u64,
    #[serde(default)]
    is_witness: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(super) fn serialize<S: Serializer>(number: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    let id = NodeId::new(*number);
    NumberFields { number: id.unmarked().get(), is_witness: id.is_witness() }.serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let NumberFields { number, is_witness } = NumberFields::deserialize(deserializer)?;
    Ok(if is_witness { NodeId::new(number).as_witness().get() } else { number })
}
