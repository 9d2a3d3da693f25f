//! The released names of planted bugs, which forward to [`keelstone_env::bug`].
#![allow(deprecated, reason = "the forwards name each other")]

keelstone_env::deprecated_defects!(
    OutlivedTerm,
    UncountedMemory,
    RestlessTaint,
    DoubleCount,
    RepeatedRun,
    HastyDaemon,
    ForgottenEviction,
    UncountedObjects,
    LingeringEndpoint,
    SecondAttachment,
    ReusedRange,
    SilentForGone
);
