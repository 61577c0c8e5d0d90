//! The pages, a module for each subject.


use crate::route::Route;

pub(crate) const ROUTES: &[&[Route]] = &[
];
