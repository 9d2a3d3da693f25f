//! Reads the code blocks of a documentation page, so that tests run the commands that readers see.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write,
    path::Path,
    process::{Command, ExitStatus},
};

use keelstone_chaos_bed::{Failure, Outcome};
use serde::Serialize;

/// The language of the blocks that tests run. Commands in a `bash` block are not tested.
pub const COMMANDS: &str = "sh";
/// The file in the working directory that lists the headings of the sections that have run.
const FOLLOWED: &str = "followed";

#[derive(Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Block {
    /// The last `##` heading before the block.
    pub section: String,
    pub language: String,
    pub text: String,
}

#[derive(Debug)]
#[non_exhaustive]
pub struct Page {
    pub blocks: Vec<Block>,
}

impl Page {
    /// # Errors
    /// The file cannot be read, or is not valid for [`Page::parse`].
    pub fn read(path: &Path) -> Outcome<Self> {
        let page = fs::read_to_string(path).map_err(Failure::from).and_then(|markdown| Self::parse(&markdown));
        page.map_err(|failure| Failure::impossible(format!("{}: {}", path.display(), failure.text())))
    }

    /// # Errors
    /// A code block is not closed.
    pub fn parse(markdown: &str) -> Outcome<Self> {
        let (mut blocks, mut section, mut open) = (Vec::new(), "", None::<Block>);
        for line in markdown.lines() {
            match (line.trim_start().strip_prefix("```"), &mut open) {
                (Some(language), None) => {
                    open = Some(Block { section: section.into(), language: language.into(), text: String::new() });
                }
                (Some(_), Some(_)) => blocks.extend(open.take()),
                (None, Some(block)) => block.text.extend([line, "\n"]),
                (None, None) => section = line.strip_prefix("## ").unwrap_or(section),
            }
        }
        match open {
            Some(_) => Err(Failure::impossible(format!("a code block under \"{section}\" is not closed"))),
            None => Ok(Self { blocks }),
        }
    }

    /// Runs the commands of a section in one shell, which stops at the first failure. Records a success in `directory`.
    ///
    /// # Errors
    /// The section has no commands, or the shell cannot start.
    pub fn follow(&self, section: &str, directory: &Path) -> Outcome<ExitStatus> {
        let script: String = self.commands().filter(|b| b.section == section).map(|b| b.text.as_str()).collect();
        if script.is_empty() {
            return Err(Failure::impossible(format!("the page has no commands under \"{section}\"")));
        }
        let status = Command::new("bash").args(["-euo", "pipefail", "-c", &script]).current_dir(directory).status()?;
        if status.success() {
            let mut followed = File::options().create(true).append(true).open(directory.join(FOLLOWED))?;
            followed.write_all(format!("{section}\n").as_bytes())?;
        }
        Ok(status)
    }

    /// The sections with commands that [`Page::follow`] has not completed in `directory`.
    pub fn left(&self, directory: &Path) -> BTreeSet<&str> {
        let followed = fs::read_to_string(directory.join(FOLLOWED)).unwrap_or_default();
        let sections = self.commands().map(|block| block.section.as_str());
        sections.filter(|section| !followed.lines().any(|line| line == *section)).collect()
    }

    fn commands(&self) -> impl Iterator<Item = &Block> {
        self.blocks.iter().filter(|block| block.language == COMMANDS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "## One\n```sh\nword=a\n```\n```text\n## Output\n```\n### Part\n```sh\necho $word >said\n```\n\
                        ## Two\n```sh\nfalse | true\ntouch reached\n```\n## Three\n```bash\ntrue\n```\n";

    #[test]
    fn the_blocks_of_a_section_run_in_one_shell() {
        let (page, directory) = (Page::parse(PAGE).unwrap(), tempfile::tempdir().unwrap());
        assert_eq!(page.left(directory.path()), ["One", "Two"].into());
        assert!(page.follow("One", directory.path()).unwrap().success());
        assert_eq!(fs::read_to_string(directory.path().join("said")).unwrap(), "a\n");
        assert_eq!(page.left(directory.path()), ["Two"].into());
    }

    #[test]
    fn a_section_stops_at_a_failure_and_is_still_left() {
        let (page, directory) = (Page::parse(PAGE).unwrap(), tempfile::tempdir().unwrap());
        assert_eq!(page.follow("Two", directory.path()).unwrap().code(), Some(1));
        assert!(!directory.path().join("reached").exists());
        assert!(page.left(directory.path()).contains("Two"));
    }

    #[test]
    fn a_section_without_commands_and_an_open_block_are_errors() {
        let failure = Page::parse(PAGE).unwrap().follow("Three", Path::new(".")).unwrap_err();
        assert!(failure.text().contains("no commands under \"Three\""));
        assert!(Page::parse("## One\n```sh\ntrue\n").unwrap_err().text().contains("not closed"));
    }
}
