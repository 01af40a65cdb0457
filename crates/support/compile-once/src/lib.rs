//! The attribute `#[compile_once]`, which keeps an `async fn` from being compiled in every crate that awaits it.
//!
//! The compiler treats the body of an `async fn` like generic code: every crate that awaits it compiles it again, with all that it awaits in
//! turn, and at that crate's level of optimization. Ten crates await the client's calls.

use proc_macro::TokenStream;
use quote::quote;
use syn::{Error, FnArg, ItemFn, Pat, ReturnType, parse_macro_input, parse_quote};

/// Compiles an `async fn` once, in its own crate, for one allocation per call.
///
/// Callers poll and drop the future through function pointers. Unlike a `BoxFuture`, it keeps the lifetimes and auto traits of the
/// `async fn`, so the attribute does not change a public interface. It gains nothing on a function with type parameters.
#[proc_macro_attribute]
pub fn compile_once(_: TokenStream, item: TokenStream) -> TokenStream {
    expand(&parse_macro_input!(item)).unwrap_or_else(|error| error.into_compile_error().into())
}

fn expand(function: &ItemFn) -> syn::Result<TokenStream> {
    let ItemFn { attrs, vis, block, .. } = function;
    let mut signature = function.sig.clone();
    if signature.asyncness.take().is_none() {
        return Err(Error::new_spanned(signature.fn_token, "expected an `async fn`"));
    }
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    signature.output = parse_quote!(-> impl Future<Output = #output>);
    let parameters = signature.inputs.iter().map(name).collect::<syn::Result<Vec<_>>>()?;
    let (statements, indirect) = (&block.stmts, indirect_future());
    let expanded = quote! {
        #[cfg(any(clippy, doc))]
        #function

        #[cfg(not(any(clippy, doc)))]
        #(#attrs)*
        #vis #signature {
            #indirect
            indirect::new::<#output, _>(async move {
                // As in an `async fn`, the future owns all arguments, also those that it does not use.
                #(let _ = &#parameters;)*
                #(#statements)*
            })
        }
    };
    Ok(expanded.into())
}

fn name(parameter: &FnArg) -> syn::Result<syn::Ident> {
    match parameter {
        FnArg::Receiver(receiver) => Ok(receiver.self_token.into()),
        FnArg::Typed(typed) => match &*typed.pat {
            Pat::Ident(pattern) => Ok(pattern.ident.clone()),
            pattern => Err(Error::new_spanned(pattern, "expected the name of a parameter")),
        },
    }
}

/// The future that the caller gets. It is part of each expansion, because a crate of macros cannot export a type.
fn indirect_future() -> syn::ItemMod {
    parse_quote! {
        mod indirect {
            use std::mem::ManuallyDrop;
            use std::pin::Pin;
            use std::task::{Context, Poll};

            pub(super) struct Indirect<T, F> {
                future: ManuallyDrop<Option<Pin<Box<F>>>>,
                poll: fn(Pin<&mut F>, &mut Context<'_>) -> Poll<T>,
                drop: fn(&mut Option<Pin<Box<F>>>),
            }

            pub(super) fn new<T, F: Future<Output = T>>(future: F) -> Indirect<T, F> {
                let future = ManuallyDrop::new(Some(Box::pin(future)));
                Indirect { future, poll: F::poll, drop: |future| *future = None }
            }

            impl<T, F> Future for Indirect<T, F> {
                type Output = T;

                fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
                    let Self { future, poll, .. } = self.get_mut();
                    poll(future.as_mut().expect("only `drop` takes it").as_mut(), context)
                }
            }

            impl<T, F> Drop for Indirect<T, F> {
                fn drop(&mut self) {
                    (self.drop)(&mut self.future);
                }
            }
        }
    }
}
