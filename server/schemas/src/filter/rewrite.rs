//! Checks the names in an expression, and prepares it for many records.
//!
//! Each path into a record becomes a variable, so that only its value is converted. Operations that can multiply memory or
//! time become calls of [`super::functions`].

use std::mem;

use cel::{
    Env, IdedExpr,
    common::ast::{CallExpr, ComprehensionExpr, EntryExpr, Expr, LiteralValue, operators::INDEX},
};

use super::{
    functions::{self, ARITHMETIC, COPY, HAS, MATCHES, PUBLIC},
    regexes::Regexes,
    variables::{PATH_PREFIX, Path, Root, Step},
};

/// Chains such as `a + b + c` are deep without parentheses.
const DEPTH_MAX: usize = 40;
/// Each may convert a whole record.
const PATHS_MAX: usize = 64;
const TYPES: [&str; 10] =
    ["int", "uint", "double", "string", "bytes", "bool", "list", "map", "null_type", "type"];

/// The id of an expression, and its fault.
type Invalid = (u64, String);

/// Returns the paths, in the order of the indexes of their variables.
pub(super) fn rewrite(expression: &mut IdedExpr, env: &mut Env) -> Result<Vec<Path>, Invalid> {
    let mut rewriter = Rewriter { env, paths: Vec::new(), locals: Vec::new(), regexes: Regexes::default() };
    rewriter.visit(expression, 0)?;
    Ok(rewriter.paths)
}

struct Rewriter<'a> {
    env: &'a mut Env,
    paths: Vec<Path>,
    /// The variables of the enclosing loops.
    locals: Vec<String>,
    regexes: Regexes,
}

impl Rewriter<'_> {
    fn visit(&mut self, expression: &mut IdedExpr, depth: usize) -> Result<(), Invalid> {
        let (id, depth) = (expression.id, depth + 1);
        if depth > DEPTH_MAX {
            return Err((id, format!("more than {DEPTH_MAX} operations are nested")));
        }
        if let Some(path) = self.path(&expression.expr) {
            expression.expr =
                self.variable(path).ok_or((id, format!("more than {PATHS_MAX} different fields")))?;
            return Ok(());
        }
        match &mut expression.expr {
            Expr::Literal(_) => Ok(()),
            Expr::Ident(name) if self.locals.contains(name) || TYPES.contains(&name.as_str()) => Ok(()),
            Expr::Ident(name) => {
                let known = Root::NAMED.map(|(name, _)| name).join(", ");
                Err((id, format!("unknown variable '{name}': use {known}, and quotes around a text")))
            }
            Expr::Select(select) => {
                self.visit(&mut select.operand, depth)?;
                if select.test {
                    let name = Expr::Literal(LiteralValue::String(mem::take(&mut select.field).into()));
                    let operands = vec![mem::take(&mut *select.operand), IdedExpr { id, expr: name }];
                    expression.expr = call(HAS, operands);
                }
                Ok(())
            }
            Expr::Call(call) => self.visit_call(id, call, depth),
            Expr::List(list) => {
                list.elements.iter_mut().try_for_each(|element| self.visit_copied(element, depth))
            }
            Expr::Map(map) => map.entries.iter_mut().try_for_each(|entry| match &mut entry.expr {
                EntryExpr::MapEntry(entry) => self
                    .visit_copied(&mut entry.key, depth)
                    .and_then(|()| self.visit_copied(&mut entry.value, depth)),
                EntryExpr::StructField(_) => Err((id, "messages are not supported".to_owned())),
            }),
            Expr::Comprehension(comprehension) => self.visit_loop(comprehension, depth),
            Expr::Struct(_) | Expr::Unspecified => Err((id, "this syntax is not supported".to_owned())),
        }
    }

    /// Visits an element of a list or a map, which gets a copy of it.
    fn visit_copied(&mut self, expression: &mut IdedExpr, depth: usize) -> Result<(), Invalid> {
        self.visit(expression, depth + 1)?;
        *expression = IdedExpr { id: expression.id, expr: call(COPY, vec![mem::take(expression)]) };
        Ok(())
    }

    fn visit_call(&mut self, id: u64, call: &mut CallExpr, depth: usize) -> Result<(), Invalid> {
        let name = call.func_name.clone();
        // Operators have symbols in their names.
        if name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '.')) {
            self.check_function(call).map_err(|reason| (id, reason))?;
        }
        for operand in call.target.as_deref_mut().into_iter().chain(&mut call.args) {
            self.visit(operand, depth)?;
        }
        // The interpreter recognizes the step of `map` and `filter` by its form, and appends in place.
        let is_step =
            matches!(call.args.first(), Some(IdedExpr { expr: Expr::Ident(name), .. }) if name == "@result");
        if ARITHMETIC.contains(&name.as_str()) && !is_step {
            call.func_name = functions::arithmetic_name(&name);
        } else if name == MATCHES {
            self.compile_regex(call).map_err(|reason| (id, reason))?;
        }
        Ok(())
    }

    fn check_function(&self, call: &CallExpr) -> Result<(), String> {
        let name = &call.func_name;
        let Some(function) = self.env.function(name).filter(|_| PUBLIC.contains(&name.as_str())) else {
            return Err(format!("unknown function '{name}': use {}", PUBLIC.join(", ")));
        };
        let (is_method, count) =
            (call.target.is_some(), call.args.len() + usize::from(call.target.is_some()));
        let mut forms = function.overloads();
        if forms.any(|form| form.is_member_function() == is_method && form.arg_types().len() == count) {
            return Ok(());
        }
        let has_method = function.overloads().any(|form| form.is_member_function());
        Err(format!("wrong arguments: write {}{name}(…)", if has_method { "text." } else { "" }))
    }

    fn compile_regex(&mut self, call: &mut CallExpr) -> Result<(), String> {
        let Some(Expr::Literal(LiteralValue::String(pattern))) = call.args.pop().map(|pattern| pattern.expr)
        else {
            return Err("the regular expression must be a text in quotes".to_owned());
        };
        call.func_name = self.regexes.add(self.env, pattern.inner())?;
        call.args.extend(call.target.take().map(|target| *target));
        Ok(())
    }

    fn visit_loop(&mut self, comprehension: &mut ComprehensionExpr, depth: usize) -> Result<(), Invalid> {
        // The interpreter takes more stack for a loop than for an operator.
        let (depth, outer_locals) = (depth + 1, self.locals.len());
        self.visit(&mut comprehension.iter_range, depth)?;
        self.visit(&mut comprehension.accu_init, depth)?;
        self.locals.extend([comprehension.iter_var.clone(), comprehension.accu_var.clone()]);
        self.locals.extend(comprehension.iter_var2.clone());
        for part in [&mut comprehension.loop_cond, &mut comprehension.loop_step, &mut comprehension.result] {
            self.visit(part, depth)?;
        }
        self.locals.truncate(outer_locals);
        Ok(())
    }

    /// Returns the path if the expression is a variable of the record with constant fields and indexes.
    fn path(&self, mut expression: &Expr) -> Option<Path> {
        let (mut steps, is_test) = (Vec::new(), matches!(expression, Expr::Select(select) if select.test));
        loop {
            let (operand, step) = match expression {
                Expr::Ident(name) if !self.locals.contains(name) => {
                    let (_, root) = Root::NAMED.into_iter().find(|(known, _)| known == name)?;
                    steps.reverse();
                    return Some(Path { root, steps, is_test });
                }
                Expr::Select(select) if !select.test || steps.is_empty() => {
                    (&*select.operand, Step::Name(select.field.clone()))
                }
                Expr::Call(call) if call.func_name == INDEX => {
                    let step = match &call.args.get(1)?.expr {
                        Expr::Literal(LiteralValue::String(name)) => Step::Name(name.inner().to_owned()),
                        Expr::Literal(LiteralValue::Int(index)) => {
                            Step::Index((*index.inner()).try_into().ok()?)
                        }
                        _ => return None,
                    };
                    (call.args.first()?, step)
                }
                _ => return None,
            };
            steps.push(step);
            expression = &operand.expr;
        }
    }

    fn variable(&mut self, path: Path) -> Option<Expr> {
        let index = self.paths.iter().position(|known| *known == path).unwrap_or_else(|| {
            self.paths.push(path);
            self.paths.len() - 1
        });
        (index < PATHS_MAX).then(|| Expr::Ident(format!("{PATH_PREFIX}{index}")))
    }
}

fn call(function: &str, args: Vec<IdedExpr>) -> Expr {
    Expr::Call(CallExpr { func_name: function.to_owned(), target: None, args })
}
