use std::sync::Arc;

use super::{
    Entry, Expr, Field, Id, Item, Kind, Tree,
    lexer::{Fault, Lexeme, Token, tokens},
    literal::unescape,
    macros,
};
use crate::{
    constants::{DEPTH_MAX, EXPRESSION_CHARS_MAX},
    issue::Issues,
    value::{Text, Value},
};

/// Words that are kept for later versions of the language.
const RESERVED: [&str; 17] = [
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
    "let",
    "loop",
    "package",
    "namespace",
    "return",
    "var",
    "void",
    "while",
];

const EXPECTED: &str = "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, \
                        BYTES, IDENTIFIER}";

/// From the loosest to the tightest; `&&` and `||` are looser than all.
const BINARY: [&[&str]; 3] = [&["<", "<=", ">=", ">", "==", "!=", "in"], &["+", "-"], &["*", "/", "%"]];

/// An expression in brackets takes more of the stack than another link of a chain.
const BRACKET_LEVELS: u32 = 2;

type Parsed<T> = Result<T, Fault>;

/// Reads an expression. `binds`: it may have `cel.bind()`.
pub(crate) fn parse(source: &str, binds: bool) -> Result<Tree, Issues> {
    let mut issues = Issues::new(source);
    let size = source.chars().count();
    if size > EXPRESSION_CHARS_MAX {
        let limit = EXPRESSION_CHARS_MAX;
        issues.add(None, format!("expression code point size exceeds limit: size: {size}, limit {limit}"));
        return Err(issues);
    }
    let parsed = tokens(source).and_then(|tokens| {
        let mut parser = Parser { tokens, at: 0, depth: 0, offsets: Vec::new(), binds };
        let root = parser.expr()?;
        parser.expect_end()?;
        Ok(Tree { root, offsets: parser.offsets })
    });
    parsed.map_err(|(offset, message)| {
        issues.add(offset, message);
        issues
    })
}

pub(super) struct Parser<'a> {
    tokens: Vec<Lexeme<'a>>,
    at: usize,
    depth: u32,
    offsets: Vec<u32>,
    pub binds: bool,
}

impl<'a> Parser<'a> {
    /// Makes a node for what stands at `offset`.
    pub fn node(&mut self, offset: u32, kind: Kind) -> Expr {
        Expr { id: self.id(offset), kind }
    }

    fn id(&mut self, offset: u32) -> Id {
        self.offsets.push(offset);
        (self.offsets.len() - 1) as Id
    }

    pub fn offset(&self, expr: &Expr) -> u32 {
        self.offsets[expr.id as usize]
    }

    fn peek(&self) -> Lexeme<'a> {
        self.tokens[self.at]
    }

    fn next(&mut self) -> Lexeme<'a> {
        let lexeme = self.peek();
        if lexeme.token != Token::End {
            self.at += 1;
        }
        lexeme
    }

    fn sees(&self, symbol: &str) -> bool {
        self.peek().token == Token::Symbol && self.peek().text == symbol
    }

    fn take(&mut self, symbol: &str) -> Option<u32> {
        self.sees(symbol).then(|| self.next().offset)
    }

    fn expect(&mut self, symbol: &str) -> Parsed<u32> {
        self.take(symbol).ok_or_else(|| self.mismatch(&format!("'{symbol}'")))
    }

    fn mismatch(&self, expected: &str) -> Fault {
        let found = self.peek();
        let text = if found.token == Token::End { "<EOF>" } else { found.text };
        (Some(found.offset), format!("Syntax error: mismatched input '{text}' expecting {expected}"))
    }

    fn expect_end(&self) -> Parsed<()> {
        if self.peek().token == Token::End {
            return Ok(());
        }
        let (offset, message) = self.mismatch("<EOF>");
        Err((offset, message.replace("mismatched", "extraneous")))
    }

    /// Runs a part of the parser one level deeper.
    fn deeper<T>(&mut self, levels: u32, part: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        self.depth += levels;
        if self.depth > DEPTH_MAX {
            return Err((None, format!("expression recursion limit exceeded: {DEPTH_MAX}")));
        }
        let out = part(self);
        self.depth -= levels;
        out
    }

    fn expr(&mut self) -> Parsed<Expr> {
        self.deeper(BRACKET_LEVELS, |parser| {
            let condition = parser.logic("||", "_||_")?;
            let Some(offset) = parser.take("?") else { return Ok(condition) };
            let then = parser.logic("||", "_||_")?;
            parser.expect(":")?;
            let otherwise = parser.expr()?;
            Ok(parser.call(offset, "_?_:_", vec![condition, then, otherwise]))
        })
    }

    pub fn call(&mut self, offset: u32, function: &str, args: Vec<Expr>) -> Expr {
        self.node(offset, Kind::Call { function: function.into(), target: None, args })
    }

    /// Terms that are joined by `&&` or `||`, as a balanced tree: there may be many of them.
    fn logic(&mut self, symbol: &str, function: &str) -> Parsed<Expr> {
        let term = |parser: &mut Self| if symbol == "||" { parser.logic("&&", "_&&_") } else { parser.binary(0) };
        let mut terms = vec![term(self)?];
        let mut offsets = Vec::new();
        while let Some(offset) = self.take(symbol) {
            offsets.push(offset);
            terms.push(term(self)?);
        }
        let mut terms = terms.into_iter();
        Ok(self.balanced(function, &mut terms, &offsets).unwrap_or_else(|| unreachable!("there is a term")))
    }

    fn balanced(&mut self, function: &str, terms: &mut std::vec::IntoIter<Expr>, offsets: &[u32]) -> Option<Expr> {
        if offsets.is_empty() {
            return terms.next();
        }
        let middle = offsets.len() / 2;
        let left = self.balanced(function, terms, &offsets[..middle])?;
        let right = self.balanced(function, terms, &offsets[middle + 1..])?;
        Some(self.call(offsets[middle], function, vec![left, right]))
    }

    /// Operators of one level, from the left; each one nests the ones before it.
    fn binary(&mut self, level: usize) -> Parsed<Expr> {
        let Some(symbols) = BINARY.get(level) else { return self.unary() };
        let mut left = self.binary(level + 1)?;
        let mut levels = 0;
        while let Some(symbol) = symbols.iter().find(|symbol| self.sees(symbol)) {
            levels += 1;
            let offset = self.next().offset;
            let right = self.deeper(levels, |parser| parser.binary(level + 1))?;
            let function = if *symbol == "in" { "@in".to_owned() } else { format!("_{symbol}_") };
            left = self.call(offset, &function, vec![left, right]);
        }
        Ok(left)
    }

    fn unary(&mut self) -> Parsed<Expr> {
        for (symbol, function) in [("!", "!_"), ("-", "-_")] {
            let Some(offset) = self.take(symbol) else { continue };
            let mut count = 1;
            let number = [Token::Int, Token::Double].contains(&self.peek().token);
            if symbol == "-" && number {
                let literal = self.number(offset, "-")?;
                return self.member_of(literal);
            }
            while self.take(symbol).is_some() {
                count += 1;
            }
            let operand = self.member()?;
            return Ok(if count % 2 == 0 { operand } else { self.call(offset, function, vec![operand]) });
        }
        self.member()
    }

    fn member(&mut self) -> Parsed<Expr> {
        let primary = self.primary()?;
        self.member_of(primary)
    }

    /// Selections, calls and indices that follow a value.
    fn member_of(&mut self, mut operand: Expr) -> Parsed<Expr> {
        let mut levels = 0;
        loop {
            levels += 1;
            if let Some(dot) = self.take(".") {
                let optional = self.take("?").is_some();
                let (name, offset, escaped) = self.field_name()?;
                if !optional && !escaped && self.sees("(") {
                    let open = self.next().offset;
                    let args = self.deeper(levels, |parser| parser.args())?;
                    operand = macros::member_call(self, open, &name, operand, args)?;
                } else if optional {
                    let name = self.node(offset, Kind::Literal(Value::Text(Text::Own(name))));
                    operand = self.call(dot, "_?._", vec![operand, name]);
                } else {
                    operand = self.node(dot, Kind::Select { operand: Box::new(operand), field: name, test: false });
                }
            } else if let Some(offset) = self.take("[") {
                let function = if self.take("?").is_some() { "_[?_]" } else { "_[_]" };
                let index = self.deeper(levels, Self::expr)?;
                self.expect("]")?;
                operand = self.call(offset, function, vec![operand, index]);
            } else if let Some(name) = Some("{").filter(|open| self.sees(open)).and_then(|_| operand.qualified_name()) {
                operand = self.deeper(levels, |parser| parser.fields(&name))?;
            } else {
                return Ok(operand);
            }
            self.deeper(levels, |_| Ok(()))?;
        }
    }

    /// A name after a dot, where any word may stand: with its place, and whether it stood between backticks.
    fn field_name(&mut self) -> Parsed<(Arc<str>, u32, bool)> {
        match self.peek().token {
            Token::Ident => {
                let name = self.next();
                Ok((name.text.into(), name.offset, false))
            }
            Token::Escaped => {
                let name = self.next();
                Ok((name.text.trim_matches('`').into(), name.offset, true))
            }
            _ => Err(self.mismatch("IDENTIFIER")),
        }
    }

    fn primary(&mut self) -> Parsed<Expr> {
        let lexeme = self.peek();
        match (lexeme.token, lexeme.text) {
            (Token::Int | Token::Uint | Token::Double, _) => self.number(lexeme.offset, ""),
            (Token::Text, text) => self.text(lexeme.offset, text, false),
            (Token::Bytes, text) => self.text(lexeme.offset, &text[1..], true),
            (Token::Ident, _) => self.ident(""),
            (Token::Symbol, ".") => {
                self.next();
                if self.peek().token != Token::Ident {
                    return Err(self.mismatch("IDENTIFIER"));
                }
                self.ident(".")
            }
            (Token::Symbol, "(") => {
                self.next();
                let inner = self.expr()?;
                self.expect(")")?;
                Ok(inner)
            }
            (Token::Symbol, "[") => self.list(),
            (Token::Symbol, "{") => self.map(),
            (Token::Symbol, word @ ("true" | "false" | "null")) => {
                self.next();
                let value = if word == "null" { Value::Null } else { Value::Bool(word == "true") };
                Ok(self.node(lexeme.offset, Kind::Literal(value)))
            }
            _ => Err(self.mismatch(EXPECTED)),
        }
    }

    fn number(&mut self, offset: u32, sign: &str) -> Parsed<Expr> {
        let Lexeme { token, text, .. } = self.next();
        let hex = text.strip_prefix("0x").map(|digits| (digits, 16));
        let (value, kind) = match token {
            Token::Double => (format!("{sign}{text}").parse().ok().map(Value::Double), "double"),
            Token::Uint => {
                let (digits, radix) = hex.unwrap_or((text, 10));
                (u64::from_str_radix(digits.trim_end_matches(['u', 'U']), radix).ok().map(Value::Uint), "uint")
            }
            _ => {
                let (digits, radix) = hex.unwrap_or((text, 10));
                (i64::from_str_radix(&format!("{sign}{digits}"), radix).ok().map(Value::Int), "int")
            }
        };
        let infinite = matches!(value, Some(Value::Double(value)) if value.is_infinite());
        match value.filter(|_| !infinite) {
            Some(value) => Ok(self.node(offset, Kind::Literal(value))),
            None => Err((Some(offset), format!("invalid {kind} literal"))),
        }
    }

    fn text(&mut self, offset: u32, token: &str, bytes: bool) -> Parsed<Expr> {
        self.next();
        let value = unescape(token, bytes).map_err(|error| (Some(offset), error))?;
        let value = if bytes {
            Value::Bytes(value.into())
        } else {
            Value::Text(Text::Own(String::from_utf8_lossy(&value).into()))
        };
        Ok(self.node(offset, Kind::Literal(value)))
    }

    fn ident(&mut self, dot: &str) -> Parsed<Expr> {
        let Lexeme { text, offset, .. } = self.next();
        // The name of a type such as `Object.spec` may have any words.
        if RESERVED.contains(&text) {
            return Err((Some(offset), format!("reserved identifier: {text}")));
        }
        let name = format!("{dot}{text}");
        let Some(open) = self.take("(") else { return Ok(self.node(offset, Kind::Ident(name.into()))) };
        let args = self.args()?;
        macros::call(self, open, &name, args)
    }

    /// The arguments of a call, after the opening bracket.
    fn args(&mut self) -> Parsed<Vec<Expr>> {
        let mut args = Vec::new();
        if self.take(")").is_some() {
            return Ok(args);
        }
        loop {
            args.push(self.expr()?);
            if self.take(",").is_none() {
                self.expect(")")?;
                return Ok(args);
            }
        }
    }

    fn list(&mut self) -> Parsed<Expr> {
        let open = self.next().offset;
        let mut items = Vec::new();
        while self.take("]").is_none() {
            let optional = self.take("?").is_some();
            items.push(Item { value: self.expr()?, optional });
            if self.take(",").is_none() {
                self.expect("]")?;
                break;
            }
        }
        Ok(self.node(open, Kind::List(items)))
    }

    fn map(&mut self) -> Parsed<Expr> {
        let open = self.next().offset;
        let mut entries = Vec::new();
        while self.take("}").is_none() {
            let optional = self.take("?").is_some();
            let key = self.expr()?;
            self.expect(":")?;
            entries.push(Entry { key, value: self.expr()?, optional });
            if self.take(",").is_none() {
                self.expect("}")?;
                break;
            }
        }
        Ok(self.node(open, Kind::Map(entries)))
    }

    fn fields(&mut self, name: &str) -> Parsed<Expr> {
        let open = self.next().offset;
        let mut fields = Vec::new();
        while self.take("}").is_none() {
            let optional = self.take("?").is_some();
            let (name, ..) = self.field_name()?;
            let colon = self.expect(":")?;
            let id = self.id(colon);
            fields.push(Field { id, name, value: self.expr()?, optional });
            if self.take(",").is_none() {
                self.expect("}")?;
                break;
            }
        }
        Ok(self.node(open, Kind::Struct { name: name.into(), fields }))
    }
}
