use keelstone_env::bug::Bug;

/// The bugs of [`Bug::OF_STORE`] whose code runs here. The others are in the store's server, which does not run on madsim.
const OF_STORE: &[Bug] = &[
    Bug::EarlierOfTwo,
    Bug::PresentForPast,
    Bug::IncompleteInstall,
    Bug::SilentWatch,
    Bug::ForgottenLeases,
    Bug::DeafMajority,
];

/// The bug that `--plant` names.
///
/// # Errors
/// If no bug that can be planted here has this id.
pub fn parse(id: &str) -> Result<Bug, String> {
    let all = || Bug::KNOWN.iter().chain(OF_STORE).copied();
    all()
        .find(|bug| bug.id() == id)
        .ok_or_else(|| format!("known are {}", all().map(Bug::id).collect::<Vec<_>>().join(", ")))
}
