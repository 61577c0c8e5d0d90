//! The syntax of JAAS configurations. Any word may be a part of a password, so errors repeat none.
//!
//! ```text
//! module = class flag { key "=" value } ";"
//! file   = { section "{" { module } "}" ";" }
//! ```

use std::{collections::BTreeMap, iter::Peekable, str::Chars};

use crate::Secret;

/// The key under which [`crate::Properties`] has the content of a node's JAAS file.
pub const FILE_KEY: &str = "java.security.auth.login.config";

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A login module with its options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Module {
    pub class: String,
    pub options: BTreeMap<String, Secret>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid JAAS syntax in line {line}: expected {expected}")]
pub struct SyntaxError {
    line: usize,
    expected: &'static str,
}

impl Module {
    /// Parses a value of `sasl.jaas.config`.
    pub fn parse(text: &str) -> Result<Self, SyntaxError> {
        let mut parser = Parser::new(text);
        let module = parser.module()?;
        match parser.peek()? {
            None => Ok(module),
            Some(_) => Err(parser.expected("only one login module")),
        }
    }

    #[must_use]
    pub fn option(&self, key: &str) -> Option<&str> {
        self.options.get(key).map(Secret::expose)
    }

    /// The options whose keys begin with `prefix`, without it.
    pub fn options_after<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.options.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.expose())))
    }
}

/// Parses a JAAS file into its named sections.
pub fn parse_file(text: &str) -> Result<Vec<(String, Vec<Module>)>, SyntaxError> {
    let (mut parser, mut sections) = (Parser::new(text), Vec::new());
    while parser.peek()?.is_some() {
        let name = parser.text("the name of a section")?;
        if sections.iter().any(|(earlier, _)| *earlier == name) {
            return Err(parser.expected("each section only once"));
        }
        parser.require('{', "'{'")?;
        let mut modules = Vec::new();
        while !parser.accept('}')? {
            modules.push(parser.module()?);
        }
        parser.require(';', "';' after '}'")?;
        sections.push((name, modules));
    }
    Ok(sections)
}

struct Parser<'a> {
    rest: Peekable<Chars<'a>>,
    line: usize,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Self {
        Self { rest: text.chars().peekable(), line: 1 }
    }

    fn module(&mut self) -> Result<Module, SyntaxError> {
        const FLAG: &str = "'required' after the class of the login module";
        let class = self.text("the class of a login module")?;
        if !FLAGS.contains(&self.text(FLAG)?.to_lowercase().as_str()) {
            return Err(self.expected(FLAG));
        }
        let mut options = BTreeMap::new();
        while !self.accept(';')? {
            let key = self.text("an option, or ';' after the last one")?;
            self.require('=', "'=' after the name of an option; put values in quotes")?;
            options.insert(key, Secret::new(self.text("the value of an option")?));
        }
        Ok(Module { class, options })
    }

    /// Reads a word or a quoted string.
    fn text(&mut self, expected: &'static str) -> Result<String, SyntaxError> {
        for quote in ['"', '\''] {
            if self.accept(quote)? {
                return self.quoted(quote).ok_or(self.expected("a closing quote"));
            }
        }
        let is_in_word = |c: &char| !c.is_whitespace() && !"=;{}\"'/".contains(*c);
        let word: String = std::iter::from_fn(|| self.rest.next_if(is_in_word)).collect();
        if word.is_empty() { Err(self.expected(expected)) } else { Ok(word) }
    }

    fn quoted(&mut self, quote: char) -> Option<String> {
        let mut text = String::new();
        loop {
            match self.rest.next_if(|c| *c != '\n')? {
                '\\' => text.push(self.escaped()?),
                c if c == quote => return Some(text),
                c => text.push(c),
            }
        }
    }

    /// Reads an escape sequence of Java's `StreamTokenizer`.
    fn escaped(&mut self) -> Option<char> {
        Some(match self.advance()? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            first @ '0'..='7' => {
                let digits = std::iter::from_fn(|| self.rest.next_if(|c| c.is_digit(8))?.to_digit(8));
                let digits = digits.take(if first <= '3' { 2 } else { 1 });
                char::from_u32(digits.fold(first.to_digit(8)?, |code, digit| code * 8 + digit))?
            }
            other => other,
        })
    }

    fn require(&mut self, mark: char, expected: &'static str) -> Result<(), SyntaxError> {
        if self.accept(mark)? { Ok(()) } else { Err(self.expected(expected)) }
    }

    fn accept(&mut self, mark: char) -> Result<bool, SyntaxError> {
        self.peek()?;
        Ok(self.rest.next_if_eq(&mark).is_some())
    }

    /// Skips blanks and comments, and returns the character after them.
    fn peek(&mut self) -> Result<Option<char>, SyntaxError> {
        while self.rest.peek().is_some_and(|c| c.is_whitespace() || *c == '/') {
            if self.advance() == Some('/') {
                self.skip_comment()?;
            }
        }
        Ok(self.rest.peek().copied())
    }

    fn skip_comment(&mut self) -> Result<(), SyntaxError> {
        let unclosed = self.expected("the end of the comment");
        match self.rest.next() {
            Some('/') => while self.advance().is_some_and(|c| c != '\n') {},
            Some('*') => {
                while self.advance().ok_or(unclosed)? != '*' || self.rest.next_if_eq(&'/').is_none() {}
            }
            _ => return Err(self.expected("quotes around a value with '/'")),
        }
        Ok(())
    }

    fn advance(&mut self) -> Option<char> {
        self.rest.next().inspect(|c| self.line += usize::from(*c == '\n'))
    }

    fn expected(&self, expected: &'static str) -> SyntaxError {
        SyntaxError { line: self.line, expected }
    }
}

#[cfg(test)]
#[path = "jaas_test.rs"]
mod tests;
