//! Reads the `stability` option of every method, and lists the methods in the compatibility policy.

use protox::prost_reflect::{DescriptorPool, MethodDescriptor};

use crate::declarations::variant_name;

/// The levels that the policy lists. It describes the administrative methods as all the others.
const LISTED: [&str; 2] = ["Stable", "Internal"];

/// Replaces the row of each listed level in `page`. Fails if a method has no level.
pub(crate) fn policy(pool: &DescriptorPool, page: &str) -> Result<String, String> {
    let mut page = page.to_owned();
    for level in LISTED {
        let start = format!("| {level} |");
        let old = page.lines().find(|line| line.starts_with(&start));
        let old = old.ok_or_else(|| format!("the compatibility policy has no row `{start}`"))?;
        page = page.replace(old, &format!("{start} {} |", list(pool, level)?));
    }
    Ok(page)
}

/// Lists the services whose methods all have `level`, and then its methods in other services.
fn list(pool: &DescriptorPool, level: &str) -> Result<String, String> {
    let (mut services, mut parts) = (Vec::new(), Vec::new());
    for service in pool.services() {
        let mut methods = Vec::new();
        for method in service.methods() {
            if stability(&method)? == level {
                methods.push(format!("`{}`", method.name()));
            }
        }
        if methods.len() == service.methods().len() {
            services.push(format!("`{}`", service.name()));
        } else if !methods.is_empty() {
            parts.push(format!("{} of `{}`", methods.join(", "), service.name()));
        }
    }
    if !services.is_empty() {
        parts.insert(0, services.join(", "));
    }
    Ok(parts.join("; "))
}

/// Returns a method's level, such as `Stable`. There is no default.
fn stability(method: &MethodDescriptor) -> Result<String, String> {
    const OPTION: &str = "tidegate.options.v1.stability";
    let extension = method.parent_pool().get_extension_by_name(OPTION).unwrap();
    let number = method.options().get_extension(&extension).as_enum_number().unwrap();
    if number == 0 {
        return Err(format!("{}: set the option `{OPTION}`", method.full_name()));
    }
    let value = extension.kind().as_enum().unwrap().get_value(number).unwrap();
    Ok(variant_name(value.name()))
}
