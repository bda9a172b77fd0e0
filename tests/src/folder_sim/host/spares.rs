//! Stands in for the content worker where it takes the files of interim versions from the history.

use pickbox_store::locate::Catalog;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;

use super::Host;

impl Host {
    /// Takes every spare that the history gives up, whatever a transfer could use. Returns the versions that they were.
    pub(in crate::folder_sim) fn take_spares(&self) -> Result<Vec<ContentId>, String> {
        let Some(up) = &self.up else { return Ok(Vec::new()) };
        let staging = self.fs.folder("state/staging").map_err(|error| error.to_string())?;
        let name = Name::new("t.own.spare").map_err(|error| error.to_string())?;
        let (catalog, mut taken) = (up.engine.reader(), Vec::new());
        for (content, _) in up.history.spare_candidates() {
            let is_interim = || matches!(catalog.interim(content), Ok(Some(_)));
            if up.history.give_up(content, (staging.root(), &name), is_interim) {
                staging.root().unlink(&name).map_err(|error| error.to_string())?;
                taken.push(content);
            }
        }
        Ok(taken)
    }
}
