// Turns the escape sequences of a terminal into classes of style.css. Pure.

// Control sequences, whose end may not have arrived yet; operating system commands; and the short sequences.
// eslint-disable-next-line no-control-regex
const ESCAPE = /(\x1b(?:\[[0-?]*[ -/]*[@-~]?|\][^\x07\x1b\n]*\x07?|[ -/]*[0-~]?))/;
/** By the last digit of a color's code. Black and white would vanish in one of the themes. */
const COLORS = ["faint", "bad", "good", "warn", "blue", "magenta", "cyan"];

/**
 * The text of a line in its colors, without any escape sequence.
 * @param {string} line
 */
export function colored(line) {
  let color = "";
  return line.split(ESCAPE).flatMap((part, at) => {
    if (at % 2 === 0) return part ? { text: part, color } : [];
    const codes = /^.\[([\d;]*)m$/.exec(part)?.[1]?.split(";").map(Number) ?? [];
    for (let code; (code = codes.shift()) !== undefined;) {
      // The numbers after these two are a color of a larger palette.
      if (code === 38 || code === 48) codes.splice(0, codes[0] === 5 ? 2 : 4);
      if (code === 0 || /^[39]\d$/.test(String(code))) color = (code && COLORS[code % 10]) || "";
    }
    return [];
  });
}
