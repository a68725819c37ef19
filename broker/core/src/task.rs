//! Tasks of one type. tokio's code for a task is compiled again for each type of future or closure that is spawned.

use futures_util::future::BoxFuture;

/// A future for `spawn`, at the price of one allocation.
pub fn boxed<T>(future: impl Future<Output = T> + Send + 'static) -> BoxFuture<'static, T> {
    Box::pin(future)
}
