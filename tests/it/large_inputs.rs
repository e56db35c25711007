//! Small files that stand for much, and large ones: the work is in proportion to the input, and the objects of one namespace
//! harm no other.

mod agent;
mod files;
mod objects;
