#!/usr/bin/env python3
"""What the compiled layers ask of the system's libraries: the rule "seams" with no way round it.

    symbols.py BUILD_DIRECTORY     of a build without sanitizers; exits 1 if there is a breach

The text of open(path) does not tell whether it is the C library's; what the linker is asked does.
"""
import pathlib
import re
import subprocess
import sys

import lint

# Of C, only what is known to touch nothing but memory, or ends the program with a message.
HARMLESS = re.compile(
    r"__cxa_\w+|__gxx_personality_v0|_Unwind_Resume|__dso_handle|_GLOBAL_OFFSET_TABLE_|"
    r"__dynamic_cast|__libc_single_threaded|__stack_chk_fail|__(u?div|u?mod|popcount)\w+|"
    r"__extend[bh]fsf2|__(gt|unord)tf2|frexp[fl]?|toupper|"  # for std::format
    r"mem(cpy|move|set|cmp|chr)|"
    r"(__isoc23_)?str(len|cmp|ncmp|chr|tod|tol|toul|toll|toull)|XXH3_\w+|"
    r"__assert_fail|abort|stderr|fprintf|fflush|plumeria_\w+")
# Of C++, what is known to do more.
WORLDLY = re.compile(
    r"std::(\w+::)*(\w*_clock|\w*thread|\w*mutex|condition_variable\w*|random_device|filesystem|"
    r"basic_[io]?f(?!ormat)\w+|basic_[io]?ostream|cout|cin|cerr|__future_base)\b|"
    r"absl::(\w+::)*(Mutex|CondVar|Notification|Now|GetCurrentTimeNanos|SleepFor|BitGen\w*)\b|"
    r"\b(asio|spdlog|CLI)::")
# What programs may use besides, by the beginning of DIRECTORY/FILE.
ALLOWED = [
    ("library/", r"getenv|__errno_location"),
    # How a shared object finds its thread's frames (base/coro/frame_pool.h).
    ("library/", r"__tls_get_addr"),
    # How plumeria-scale measures the coordinator's memory (base/testing/heap_size.h).
    ("sim/", r"mallinfo2"),
    # A failed CHECK formats its stack trace in memory, under an alarm.
    ("base/check.cc", r"alarm|signal|__ehdr_start|.*std::basic_ostream<.*"),
    # How nlohmann-json reads and writes numbers.
    ("json/", r"__errno_location|localeconv|snprintf"),
    # They read the environment, and exit at a signal.
    (("access/", "shell/"), r"getenv|strerror|stdin|_Exit"),
    # It reads its arguments and environment, prints, and exits.
    ("cli/", r"getenv|__errno_location|strerror|is(space|print)|localeconv|strtold|v?snprintf|"
             r"stdin|stdout|printf|f?puts|fputc|putchar|fwrite|ferror|setvbuf|_Exit|"
             r"std::basic_ostream<.*|std::basic_iostream<.*|std::cout|std::cerr|plumeria::cli::.*"),
    # How std::print writes.
    (("cli/", "sim/", "base/"), r"stdout|__errno_location|__f(bufsize|lbf|writable)|__overflow|"
                                r"f(un)?lockfile|f(flush|write)_unlocked"),
    # How std::to_string makes text of a std::stacktrace, in memory.
    ("base/", r".* std::__ostream_insert<.*"),
    # CLI11 brings checks of paths and a reader of configuration files. lint.py sees to it that our
    # own text names neither.
    ("cli/parser.cc", r"std::filesystem::(status\(|__cxx11::path::).*"),
    ("cli/parser.cc", r"(\w+ for )?std::basic_(ifstream|filebuf)<.*"),
]
# Code that is in no static library: {directory: the target that it is compiled for}.
LINKED_DIRECTLY = {"cli": "plumeria", "library": "plumeria-lock"}
SOURCES = pathlib.Path(__file__).resolve().parents[2] / "src"


def undefined(library):
    """[(file of the library, symbol as the linker knows it, symbol for people)]"""
    found = []
    for flags in ([], ["--demangle"]):
        said = subprocess.run(["nm", "--undefined-only", *flags, library], check=True, text=True,
                              capture_output=True).stdout
        member, symbols = library.name, []
        for line in said.splitlines():
            if line.endswith(":"):
                member = line[:-1]
            elif line.strip():
                symbols.append((member, line.split(maxsplit=1)[1]))
        found.append(symbols)
    return [(member, symbol, told) for (member, symbol), (_, told) in zip(*found)]


def compiled(build):
    """{static library or object file: its directory}"""
    paths = list(build.glob("s*/**/lib*.a"))
    for directory, target in LINKED_DIRECTLY.items():
        # An object file stays in the build directory when its source has gone.
        place = f"{lint.GROUP_OF[directory]}/{directory}"
        paths += [path for path in build.glob(f"src/{place}/CMakeFiles/{target}.dir/*.o")
                  if (SOURCES / place / path.stem).exists()]
    return {path: lint.directory_of(build, path) for path in sorted(paths)}


def is_breach(file, symbol, told):
    if fortified := re.fullmatch(r"__(\w+)_chk", symbol):  # It does what the plain function does.
        symbol = told = fortified[1]
    if any(file.startswith(where) and re.fullmatch(what, told) for where, what in ALLOWED):
        return False
    return WORLDLY.search(told) if symbol.startswith("_Z") else not HARMLESS.fullmatch(symbol)


def main():
    build = pathlib.Path(sys.argv[1])
    libraries = compiled(build)
    directories = set(lint.LEVELS) - lint.WORLDLY
    missing = directories - set(libraries.values())
    breaches = [f"{directory}: not built" for directory in sorted(missing)]
    for library, directory in libraries.items():
        if directory not in directories:
            continue
        for member, symbol, told in undefined(library):
            file = f"{directory}/{member.removesuffix('.o')}"
            if is_breach(file, symbol, told):
                breaches.append(f"{file}: uses {told}")
    print("\n".join(breaches) or f"{len(directories)} directories: no breach")
    return 1 if breaches else 0


if __name__ == "__main__":
    sys.exit(main())
