//! What `ozone admin om` and `ozone admin scm` ask in the same way of the members of a service.

use clap::Args;
use ozone_cli::Session;
use ozone_cli::failure::Failure;

/// How `roles` shows the members; else a line for each.
#[derive(Args, Debug)]
pub struct RolesForm {
    /// As JSON
    #[arg(long)]
    pub json: bool,
    /// As a table
    #[arg(long, conflicts_with = "json")]
    pub table: bool,
}

/// To whom `transfer` hands leadership.
#[derive(Args, Debug)]
pub struct NewLeader {
    /// Id of the member that shall lead, as `roles` has it
    #[arg(
        short = 'n',
        long = "new-leader-id",
        alias = "newLeaderId",
        value_name = "ID",
        required_unless_present = "random",
        conflicts_with = "random"
    )]
    pub to: Option<String>,
    /// Any other member
    #[arg(short, long)]
    pub random: bool,
}

impl NewLeader {
    /// Says that it leads.
    ///
    /// # Errors
    /// Nobody reads the output any more.
    pub fn confirm(&self, session: &Session) -> Result<(), Failure> {
        let to = self.to.as_deref().unwrap_or("random node");
        session.print(&format!("Transfer leadership successfully to {to}."))
    }
}
