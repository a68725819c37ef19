//! Delay levels and timers.

mod delay;
mod recall;
