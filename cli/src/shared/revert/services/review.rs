//! Decides for each service whether all that a plan does to its directory can be done.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use pickbox_admin::node::Scope;
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_base::text::time_text;
use pickbox_client::NodeClient;
use pickbox_client::service_parts::ServicePart;
use pickbox_fs::processes::written_among;
use pickbox_restore::whole::{Likeness, WholeDirectory};
use pickbox_restore::{PathChange, Plan, Verb};
use pickbox_types::name::RelPath;
use pickbox_types::services::ServiceOrder;

use super::bars::{await_unlocked, is_locked_by_caller};
use super::contents::{ContentProbe, LostContent};
use super::ignored::leave_out_ignored;
use super::moments::{MomentSearch, WorkingMoment};
use super::subject::{SubjectService, WriterPlace};
use crate::shared::revert::hindrances::BARRIER;
use crate::shared::revert::job::{JobRequest, JobRun};
use crate::shared::revert::summary::{counted, explanation};
use crate::shared::waiting::{flush_with_progress, wait_with_progress};

/// The services that a plan concerns.
#[derive(Default)]
pub(crate) struct ServiceVerdicts {
    /// Those whose changes stay in the plan.
    pub(crate) admitted: Vec<SubjectService>,
    /// A message for each of the others.
    pub(crate) refusals: Vec<String>,
    /// The changes of the others.
    pub(crate) withheld: Vec<PathChange>,
}

pub(crate) struct ServiceReview<'a> {
    pub(crate) job: &'a JobRun<'a>,
    pub(crate) request: &'a JobRequest<'a>,
    pub(crate) status: &'a StatusReport,
}

impl ServiceReview<'_> {
    /// Takes the services out of a plan whose changes cannot all be made. It changes nothing in the folder.
    pub(crate) fn sift(
        &self,
        node: &mut NodeClient,
        plan: &mut Plan,
    ) -> Result<ServiceVerdicts, CliError> {
        let mut verdicts = ServiceVerdicts::default();
        for service in SubjectService::all(self.job.session, self.status, self.request.concern.top)?
        {
            // A service may restore its own files, as it may write them.
            if !self.concerns(&service, plan)
                || service.is_active && is_locked_by_caller(node, &service.directory)?
            {
                continue;
            }
            match self.refusal(node, &service, plan)? {
                Some(why) => {
                    verdicts.refusals.push(format!(
                        "{} is left as it is, because {why}",
                        service.title(self.job)
                    ));
                    verdicts.withheld.extend(service.whole(self.job.now).withhold(plan));
                }
                None => verdicts.admitted.push(service),
            }
        }
        Ok(verdicts)
    }

    fn concerns(&self, service: &SubjectService, plan: &Plan) -> bool {
        let (directory, top) = (service.whole(self.job.now), self.request.concern.top);
        let flush = self.job.unflushed.as_ref().and_then(CliError::code);
        !directory.changes(plan).is_empty()
            || directory.skipped(plan).is_some()
            || !self.unwanted_later(service, plan).is_empty()
            || top.overlaps(directory.path) && service.torn_after().is_some()
            || top.is_within(directory.path)
                && matches!(flush, Some(Code::Partial | Code::TimedOut))
    }

    /// The path of the command, as a directory whose files belong together.
    fn named_directory(&self) -> WholeDirectory<'_> {
        WholeDirectory { path: self.request.concern.top, now: self.job.now }
    }

    /// The directory that has to be as it was for the service to be so.
    fn data_directory<'a>(&'a self, service: &'a SubjectService) -> WholeDirectory<'a> {
        match service.part {
            Some(ServicePart::OnlyData) => self.named_directory(),
            _ => service.whole(self.job.now),
        }
    }

    /// How far a plan returns the data of a service to the moment. Directories that the admin leaves out do not count.
    fn likeness(
        &self,
        node: &mut NodeClient,
        service: &SubjectService,
        plan: &Plan,
    ) -> Result<Likeness, CliError> {
        let at = self.job.mark.after;
        let Some(scope) = self.request.service.filter(|it| !it.except.is_empty()) else {
            return self.data_directory(service).likeness(&mut node.watched_past(), plan, at);
        };
        for data in &scope.restored {
            let directory = WholeDirectory { path: &data.path, now: self.job.now };
            if directory.likeness(&mut node.watched_past(), plan, at)? != Likeness::Exact {
                return Ok(Likeness::Partial);
            }
        }
        Ok(Likeness::Exact)
    }

    /// The later files that would stay in one of several data directories, unless the admin has asked for that.
    fn unwanted_later<'a>(&self, service: &SubjectService, plan: &'a Plan) -> Vec<&'a RelPath> {
        let is_data = matches!(service.part, Some(ServicePart::OneOfSeveral));
        if !is_data || !service.uses_cuts() || self.request.may_keep_later {
            return Vec::new();
        }
        self.named_directory().later(plan).collect()
    }

    /// The reason and the advice, if the service is refused. The moment is checked even while the service runs, so that
    /// nobody stops it in vain.
    fn refusal(
        &self,
        node: &mut NodeClient,
        service: &SubjectService,
        plan: &mut Plan,
    ) -> Result<Option<String>, CliError> {
        let (job, mut probe) = (self.job, ContentProbe::default());
        let (directory, at) = (service.whole(job.now), job.mark.after);
        if let Some(ServiceOrder::Adding(host)) = service.order() {
            return Ok(Some(format!(
                "`pickbox service add` has not finished. Run it again on {host}."
            )));
        }
        // `service restore` stops the service and becomes its writer after this look.
        let is_ahead = self.request.service.is_some() && self.request.is_dry_run;
        let obstacle = host_obstacle(service).filter(|_| !is_ahead);
        if obstacle.is_none()
            && !is_ahead
            && let Some(why) = self.local_obstacle(node, service, plan)?
        {
            return Ok(Some(why));
        }
        let likeness = self.likeness(node, service, plan)?;
        let is_exact_part = service.part == Some(ServicePart::OneOfSeveral)
            && service.uses_cuts()
            && self.named_directory().likeness(&mut node.watched_past(), plan, at)?
                == Likeness::Exact;
        let ignored = leave_out_ignored(node, directory, plan, at)?;
        let flaw = match self.incoherence(node, service, plan, likeness, is_exact_part)? {
            None => probe.first_lost(node, directory.changes(plan))?.map(|it| self.loss_words(&it)),
            flaw => flaw,
        };
        let later = self.unwanted_later(service, plan);
        // The directory alone is offered only if nothing else is wrong with it.
        let offers_part = flaw.is_none();
        if let Some(flaw) = flaw.or_else(|| self.later_words(&later)) {
            let moments =
                MomentSearch { node, service, now: job.now, probe, accepts_present: false }
                    .around(at)?;
            let also = obstacle.map_or_default(|it| format!(" Also, {it}."));
            let offer = if offers_part {
                self.offer_part(service, moments)
            } else {
                self.offer(service, &moments)
            };
            return Ok(Some(format!("{flaw}.{also}\n{offer}")));
        }
        if let Some(obstacle) = obstacle {
            let command = service.command(job, &self.request.later_command);
            return Ok(Some(format!(
                "{obstacle}. {}",
                service.steps(job, &self.status.node_id, command)
            )));
        }
        if let Some(first) = ignored.first() {
            let (paths, first) =
                (counted(ignored.len(), "path is", "paths are"), job.session.name(first));
            say(format_args!(
                "pickbox: {paths} ignored now and therefore not restored, starting with {first}."
            ));
        }
        self.mention(service, likeness);
        Ok(None)
    }

    /// What is in the way on the writer of a stopped service, with the advice.
    fn local_obstacle(
        &self,
        node: &mut NodeClient,
        service: &SubjectService,
        plan: &Plan,
    ) -> Result<Option<String>, CliError> {
        let (session, directory) = (self.job.session, &service.directory);
        if !await_unlocked(node, directory)? {
            return Ok(Some("another restore or `pickbox lock` has locked it. Run this again when that has ended.".to_owned()));
        }
        if session.is_local()
            && let Some(folder) = session.folder()
        {
            let changes = service.whole(self.job.now).changes(plan);
            let paths = changes.iter().map(|it| it.from.as_ref().unwrap_or(&it.path));
            let open = written_among(paths.map(|it| folder.join(OsStr::from_bytes(it.as_bytes()))));
            if let Some((path, pids)) = open.first_key_value()
                && let Some(pid) = pids.first()
            {
                let path = path.display();
                return Ok(Some(format!(
                    "process {pid} has {path} open for writing. Stop it, and run this again."
                )));
            }
        }
        let settled = flush_with_progress(session.target(), directory, BARRIER).and_then(|_| {
            wait_with_progress(session.target(), None, Scope::Here, directory, BARRIER)
        });
        match settled {
            Err(error) if error.is_transient() => Err(error),
            Err(error) => Ok(Some(format!(
                "it is not in sync on {}: {error} Run this again when that is solved.",
                service.writer
            ))),
            Ok(_) => Ok(None),
        }
    }

    /// Why the files would not belong together afterwards. `is_exact_part` says that one of several data directories
    /// returns exactly to a cut.
    fn incoherence(
        &self,
        node: &mut NodeClient,
        service: &SubjectService,
        plan: &Plan,
        likeness: Likeness,
        is_exact_part: bool,
    ) -> Result<Option<String>, CliError> {
        let (mark, directory) = (self.job.mark, self.data_directory(service));
        if let Some(path) = service.data.iter().find(|it| directory.takes_away(plan, it)) {
            return Ok(Some(format!(
                "the service needs {}, and got that directory only after that moment",
                self.job.session.name(path)
            )));
        }
        if let Some(left) = directory.skipped(plan) {
            let (path, why) =
                (self.job.session.name(&left.path), explanation(left).unwrap_or_default());
            return Ok(Some(format!("{path} would not be taken back with the rest ({why})")));
        }
        if let Some(whole_at) = service.torn_after()
            && mark.began != whole_at
            && (likeness == Likeness::Partial || mark.after > whole_at)
        {
            return Ok(Some(
                "an earlier restore has not finished, and this would not make it whole".to_owned(),
            ));
        }
        let removes_file = |it: &&PathChange| it.verb == Verb::Remove && it.size().is_some();
        if likeness == Likeness::Partial
            && !is_exact_part
            && let Some(removal) = directory.changes(plan).into_iter().find(removes_file)
        {
            let path = self.job.session.name(&removal.path);
            return Ok(Some(format!(
                "this would remove {path}, but keep later changes that may refer to it"
            )));
        }
        if service.uses_cuts()
            && likeness != Likeness::Exact
            && directory.path.is_within(self.request.concern.top)
        {
            let why = "this would mix the files of several cuts (to take back only a part, name a path inside it)";
            return Ok(Some(why.to_owned()));
        }
        let is_torn = (likeness != Likeness::Partial || is_exact_part)
            && directory.job_under_way(&mut node.watched_past(), mark.after)?.is_some();
        Ok(is_torn.then(|| "an earlier restore was half done at that moment".to_owned()))
    }

    fn loss_words(&self, LostContent { path, why }: &LostContent) -> String {
        format!("that version of {} cannot be read: {why}", self.job.session.name(path))
    }

    fn later_words(&self, later: &[&RelPath]) -> Option<String> {
        let session = self.job.session;
        Some(format!(
            "{} added later would stay in {}, starting with {}. A database can be damaged by such files",
            counted(later.len(), "path that was", "paths that were"),
            session.name(self.request.concern.top),
            session.name(later.first()?)
        ))
    }

    /// The commands for the whole service, and for one of its data directories without and with its later files. The
    /// safest comes first.
    fn offer_part(&self, service: &SubjectService, mut moments: Vec<WorkingMoment>) -> String {
        let job = self.job;
        // A later moment may have just what the admin wants to take back.
        moments.retain(|it| it.index <= job.mark.after);
        let alone = |flag: &str| {
            let path = job.session.word(self.request.concern.top);
            service.command(job, &format!("restore {path} --at @{} {flag}", job.mark.after))
        };
        let exact = if moments.is_empty() {
            format!(
                "The whole service cannot be restored to that moment or shortly before. That directory alone can, \
                 without the later files. {}",
                service.steps(job, &self.status.node_id, alone("--exact"))
            )
        } else {
            format!(
                "{}\nOr only that directory, without the later files, while the service's other data stays as it is now:\n  {}",
                self.offer(service, &moments),
                alone("--exact")
            )
        };
        format!(
            "{exact}\nOr only that directory, and keep the later files:\n  {}",
            alone("--keep-later")
        )
    }

    /// The commands for the moments that work.
    fn offer(&self, service: &SubjectService, moments: &[WorkingMoment]) -> String {
        let command = |it: &WorkingMoment| match self.request.service {
            Some(scope) => self.job.suggestion(&scope.command(&format!("@{}", it.name))),
            None => service.restore_command(self.job, &it.name),
        };
        let Some((first, others)) = moments.split_first() else {
            let advice = match service.torn_after() {
                Some(_) => format!(
                    "To run the service on the directory as it is: {} --force",
                    service.order_command(self.job, "start")
                ),
                None => "`pickbox export PATH --at TIME` saves the files that are left.".to_owned(),
            };
            return format!(
                "No moment nearby was found that can be restored whole. Start any host that is offline, or try an \
                 older snapshot. {advice}"
            );
        };
        let steps = match self.request.service {
            Some(_) => format!("Run this:\n  {}", command(first)),
            None => service.steps(self.job, &self.status.node_id, command(first)),
        };
        let mut lines = vec![format!(
            "The whole service can be restored as it was at {}. {steps}",
            time_text::local(first.wall_ms)
        )];
        lines.extend(others.iter().map(|it| {
            format!(
                "Or as it was at {}, with this restore instead:\n  {}",
                time_text::local(it.wall_ms),
                command(it)
            )
        }));
        lines.join("\n")
    }

    /// Warns if the admin has asked for a state that the service has never seen.
    fn mention(&self, service: &SubjectService, likeness: Likeness) {
        let title = service.title(self.job);
        match likeness {
            Likeness::Exact => {}
            Likeness::WithLaterItems => say(format_args!(
                "pickbox: files that were added later stay in {title}. A program that reads every file, as with \
                 journals or index segments, needs them removed: {}",
                service.restore_command(self.job, self.job.mark.after)
            )),
            Likeness::Partial if service.part == Some(ServicePart::OneOfSeveral) => {
                say(format_args!(
                    "pickbox: this takes back only a part of {title}. Its other data stays as it is now, and may not \
                     match. To keep them together, restore the whole service with --at and --exact."
                ));
            }
            Likeness::Partial => say(format_args!(
                "pickbox: this takes back only a part of {title}, so a database there may not match the files beside \
                 it. To keep them together, restore that directory with --at and --exact."
            )),
        }
    }
}

/// Why this node cannot change the directory at present.
fn host_obstacle(service: &SubjectService) -> Option<String> {
    let writer = &service.writer;
    match service.place {
        _ if service.is_active => Some("the service has to be stopped first".to_owned()),
        WriterPlace::Here => None,
        WriterPlace::Elsewhere => Some(format!("only its writer {writer} may change it")),
        WriterPlace::Offline => Some(format!(
            "its writer {writer} is offline. If you choose another writer, {writer} sets aside what it has not sent"
        )),
    }
}
