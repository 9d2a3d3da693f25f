use keelstone_env::bug::Bug;
use keelstone_mvcc::Defect;

/// The store's defects whose code runs here. The other defects are in the store's server, which does not run on madsim.
const DEFECTS: &[Defect] = &[
    Defect::EarlierOfTwo,
    Defect::PresentForPast,
    Defect::IncompleteInstall,
    Defect::SilentWatch,
    Defect::ForgottenLeases,
    Defect::DeafMajority,
];

/// A fault of the code that a run switches on, to prove that a check finds it.
#[derive(Clone, Copy, Debug)]
pub enum Plant {
    /// A known bug of another system.
    Known(Bug),
    /// A defect of the store that is easily overlooked.
    Overlooked(Defect),
}

impl Plant {
    /// # Errors
    /// If no bug and no defect that can be planted here has this id.
    pub fn parse(id: &str) -> Result<Self, String> {
        let known = Bug::ALL.iter().copied().map(Self::Known);
        let all: Vec<Self> = known.chain(DEFECTS.iter().copied().map(Self::Overlooked)).collect();
        all.iter().copied().find(|plant| plant.id() == id).ok_or_else(|| {
            let ids: Vec<&str> = all.iter().map(|plant| plant.id()).collect();
            format!("known are {}", ids.join(", "))
        })
    }

    pub fn id(self) -> &'static str {
        match self {
            Self::Known(bug) => bug.id(),
            Self::Overlooked(defect) => defect.id(),
        }
    }
}
