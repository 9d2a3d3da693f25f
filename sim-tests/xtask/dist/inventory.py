"""Lists the third-party code of a download: as a CycloneDX bill of materials, and with its license texts."""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

ROOT = Path(__file__).resolve().parents[3]
LICENSE_FILE = re.compile(r"(licen[cs]e|unlicense|copying|copyright|notice)(?!.*\.(go|rs|py|sh|c|h|ya?ml)$)", re.I)
# Crates keep the C libraries that they compile in subdirectories.
LICENSE_PLACES = ("*", "*/*", "*/*/*")
COMMON_LICENSES = Path("/usr/share/common-licenses")


@dataclass
class Component:
    ecosystem: str
    name: str
    version: str
    texts: list[str]
    # An SPDX expression, if the ecosystem declares one.
    license: str = ""

    def purl(self) -> str:
        return f"pkg:{self.ecosystem}/{quote(self.name)}@{quote(self.version)}"


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def license_texts(directory: Path) -> list[str]:
    files = (file for place in LICENSE_PLACES for file in sorted(directory.glob(place)))
    return [file.read_text(errors="replace") for file in files if LICENSE_FILE.match(file.name) and file.is_file()]


def crates(target: str) -> Iterator[Component]:
    licenses = Path(output("rustc", "--print", "sysroot").strip()) / "share/doc/rust/licenses"
    # `cargo metadata` alone would also list the dependencies of tests and of other programs.
    tree = output("cargo", "tree", "--locked", "--target", target, "--edges", "normal,no-proc-macro",
                  "--prefix", "none", "-p", "keelstone", "-p", "keelstone-chaos")
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.M))
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", target))
    for crate in metadata["packages"]:
        if crate["source"] and (crate["name"], crate["version"]) in linked:
            expression = re.sub(r" */ *", " OR ", crate["license"] or "")
            texts = license_texts(Path(crate["manifest_path"]).parent)
            if not texts:
                # The crate was published without its license file.
                standard = (licenses / f"{name}.txt" for name in expression.split())
                authors = ", ".join(crate["authors"]) or f"the authors of {crate['name']}"
                texts = [f"Copyright {authors}\n\n{file.read_text()}" for file in standard if file.exists()][:1]
            yield Component("cargo", crate["name"], crate["version"], texts, expression)


def standard_libraries(toolchain: Path) -> Iterator[Component]:
    rust = output("rustc", "--version").split()[1]
    apache = (COMMON_LICENSES / "Apache-2.0").read_text()
    yield Component("generic", "rust-std", rust, [apache], "MIT OR Apache-2.0")
    gcc = next(toolchain.glob("lib/gcc/*/*")).name
    files = [COMMON_LICENSES / "GPL-3", toolchain / "share/licenses/libstdc++/RUNTIME.LIBRARY.EXCEPTION"]
    for name in ("libgcc", "libstdc++"):
        texts = [file.read_text() for file in files]
        yield Component("generic", name, gcc, texts, "GPL-3.0-or-later WITH GCC-exception-3.1")
    go, directory = output("go", "env", "GOVERSION", "GOROOT").splitlines()
    yield Component("golang", "stdlib", go.removeprefix("go"), license_texts(Path(directory)), "BSD-3-Clause")


def go_modules(bundle: Path) -> Iterator[Component]:
    cache = Path(output("go", "env", "GOMODCACHE").strip())
    # A line that starts with => replaces the line before it.
    linked = re.findall(r"^\t(?:mod|dep|=>)\t(\S+)\t(\S+).*\n(?!\t=>)", output("go", "version", "-m", bundle), re.M)
    for name, version in set(linked):
        directory = re.sub("[A-Z]", lambda capital: "!" + capital[0].lower(), f"{name}@{version}")
        yield Component("golang", name, version, license_texts(cache / directory))


def debian_packages(deb: Path) -> Iterator[Component]:
    fields = "${Package}\t${Version}\t${Built-Using}"
    name, version, linked = output("dpkg-deb", "--show", "--showformat", fields, deb).split("\t")
    with tempfile.TemporaryDirectory() as unpacked:
        output("dpkg-deb", "--extract", deb, unpacked)
        yield debian_component(name, version, Path(unpacked, "usr/share/doc", name))
    for glibc in re.findall(r"glibc \(= (\S+)\)", linked):
        yield debian_component("glibc", glibc, Path("/usr/share/doc/libc6"))


def debian_component(name: str, version: str, docs: Path) -> Component:
    texts = license_texts(docs)
    cited = sorted(set(re.findall(r"common-licenses/([\w.-]*\w)", "".join(texts))))
    texts += [(COMMON_LICENSES / one).read_text() for one in cited if (COMMON_LICENSES / one).exists()]
    return Component("deb/debian", name, version, texts)


def sbom(version: str, components: list[Component]) -> str:
    def entry(one: Component) -> dict[str, object]:
        declared = {"licenses": [{"expression": one.license}]} if one.license else {}
        return {"type": "library", "name": one.name, "version": one.version, "purl": one.purl(), **declared}

    keelstone = entry(Component("generic", "keelstone", version, [], "Apache-2.0")) | {"type": "application"}
    document = {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "metadata": {"component": keelstone},
                "components": [entry(one) for one in components]}
    return json.dumps(document, indent=1) + "\n"


def licenses(components: list[Component]) -> str:
    if missing := [one.purl() for one in components if not one.texts]:
        sys.exit(f"found no license text of {', '.join(missing)}: add its location to {__file__}")
    users = defaultdict(list)
    for one in components:
        for text in dict.fromkeys(text.strip() for text in one.texts):
            users[text].append(f"{one.name} {one.version} ({one.ecosystem})\n")
    rule = "=" * 80 + "\n"
    sections = (f"{rule}{''.join(names)}{rule}\n{text}\n\n" for text, names in users.items())
    return "Keelstone's downloads contain the following third-party software.\n\n" + "".join(sections)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--version", required=True)
    parser.add_argument("--target", required=True, help="as Rust names it")
    parser.add_argument("--toolchain", type=Path, required=True)
    parser.add_argument("--bundle", type=Path, required=True, help="the directory of the Go programs")
    parser.add_argument("--debs", type=Path, nargs="+", action="extend", required=True)
    parser.add_argument("--sbom", type=Path, required=True, help="the file to write")
    parser.add_argument("--licenses", type=Path, help="the file to write")
    given = parser.parse_args()
    found = [*crates(given.target), *standard_libraries(given.toolchain), *go_modules(given.bundle),
             *(one for deb in given.debs for one in debian_packages(deb.resolve()))]
    components = sorted({one.purl(): one for one in found}.values(), key=Component.purl)
    given.sbom.write_text(sbom(given.version, components))
    if given.licenses:
        given.licenses.write_text(licenses(components))


if __name__ == "__main__":
    main()
