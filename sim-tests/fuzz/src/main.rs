//! libFuzzer on the target that `FUZZ_TARGET` names; `sim-tests/xtask/scripts/fuzz` builds and runs this program.
//!
//! - `--list` prints the names of the targets.
//! - `--prepare FOLDER` writes the target's seeds into `FOLDER/corpus`, and its dictionary into `FOLDER/dictionary`.
//! - All other arguments are libFuzzer's.
#![allow(unsafe_code, reason = "libFuzzer's entry points are C functions")]
#![allow(clippy::disallowed_methods, reason = "libFuzzer reads real files")]

use std::{
    env,
    ffi::{CString, c_char, c_int},
    fs, io,
    os::unix::ffi::OsStringExt,
    panic,
    path::Path,
    process::ExitCode,
    ptr,
    sync::OnceLock,
};

use keelstone_fuzz::{TARGETS, Target, input};
use rand::{Rng, SeedableRng, rngs::SmallRng};

/// One in so many mutations adds a repetition; the others are libFuzzer's.
const MUTATIONS_PER_REPETITION: u32 = 32;
/// Enough for Rust's handler of a stack overflow, and for libFuzzer's handler of the abort within it.
const SIGNAL_STACK_BYTES: usize = 1 << 20;
/// The YAML library panics on some texts, which the product turns into a refusal.
const PANICS_CAUGHT_IN: &str = "/libyaml-safer-";

static TARGET: OnceLock<&Target> = OnceLock::new();

libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, size_max: usize, seed: u32| {
    let mut random = SmallRng::seed_from_u64(seed.into());
    let repeated = random.random_ratio(1, MUTATIONS_PER_REPETITION).then(|| input::repeat(&data[..size], &mut random));
    match repeated.filter(|repeated| repeated.len() <= size_max) {
        Some(repeated) => {
            data[..repeated.len()].copy_from_slice(&repeated);
            repeated.len()
        }
        None => libfuzzer_sys::fuzzer_mutate(data, size, size_max),
    }
});

libfuzzer_sys::fuzz_target!(init: allow_caught_panics(), |input: &[u8]| {
    TARGET.get().expect("main has chosen a target").run(input);
});

/// libFuzzer's hook ends the process at any panic, also at one that a server would survive with a 500.
fn allow_caught_panics() {
    let abort = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if !panic.location().is_some_and(|location| location.file().contains(PANICS_CAUGHT_IN)) {
            abort(panic);
        }
    }));
}

type Callback = unsafe extern "C" fn(*const u8, usize) -> c_int;

extern "C" {
    fn LLVMFuzzerTestOneInput(data: *const u8, size: usize) -> c_int;
    fn LLVMFuzzerRunDriver(argc: *mut c_int, argv: *mut *mut *mut c_char, callback: Callback) -> c_int;
}

/// With libFuzzer's own `main`, a stack overflow would end the process before the input is saved. Rust's runtime
/// turns the overflow into an abort, which libFuzzer reports.
fn main() -> io::Result<ExitCode> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if arguments == ["--list"] {
        TARGETS.iter().for_each(|target| println!("{}", target.name));
        return Ok(ExitCode::SUCCESS);
    }
    let Some(target) = env::var("FUZZ_TARGET").ok().and_then(|name| Target::named(&name)) else {
        let names: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
        eprintln!("there is no such target: set FUZZ_TARGET to one of {}", names.join(", "));
        return Ok(ExitCode::FAILURE);
    };
    match arguments.as_slice() {
        [flag, folder] if flag == "--prepare" => prepare(target, Path::new(folder)).map(|()| ExitCode::SUCCESS),
        _ => fuzz(target),
    }
}

fn prepare(target: &Target, folder: &Path) -> io::Result<()> {
    let corpus = folder.join("corpus");
    fs::create_dir_all(&corpus)?;
    for (number, seed) in target.seeds().iter().enumerate() {
        fs::write(corpus.join(format!("seed-{number}")), seed)?;
    }
    let escaped = |word: &Vec<u8>| word.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
    let lines: String = target.dictionary().iter().map(|word| format!("\"{}\"\n", escaped(word))).collect();
    fs::write(folder.join("dictionary"), lines)
}

fn fuzz(target: &'static Target) -> io::Result<ExitCode> {
    TARGET.get_or_init(|| target);
    let stack = vec![0_u8; SIGNAL_STACK_BYTES].leak();
    let stack = libc::stack_t { ss_sp: stack.as_mut_ptr().cast(), ss_flags: 0, ss_size: stack.len() };
    // SAFETY: the memory is never freed, and nothing else uses it.
    if unsafe { libc::sigaltstack(&stack, ptr::null_mut()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let arguments = env::args_os().map(|argument| CString::new(argument.into_vec()).map(CString::into_raw));
    let mut arguments = arguments.collect::<Result<Vec<_>, _>>()?;
    let mut count = c_int::try_from(arguments.len()).map_err(io::Error::other)?;
    arguments.push(ptr::null_mut());
    // SAFETY: `arguments` has `count` C strings and a null pointer, as a C `main` gets them, and outlives the call.
    let code = unsafe { LLVMFuzzerRunDriver(&mut count, &mut arguments.as_mut_ptr(), LLVMFuzzerTestOneInput) };
    Ok(if code == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
