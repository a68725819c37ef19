//! `createUser`, `updateUser`, `deleteUser`, `getUser`, `listUser`, `copyUser`.

use anyhow::{Context, bail};
use raftmq_client::Admin;
use raftmq_remoting::body::UserInfo;

use super::{change, listed, once, policies};
use crate::brokers::{self, Brokers};
use crate::output;
use crate::password;
use crate::table;

#[derive(clap::Args)]
pub struct CreateArgs {
    #[command(flatten)]
    brokers: Brokers,
    #[arg(short = 'u', long = "username", value_name = "USER")]
    name: String,
    /// Without this option, the password comes from a prompt or the standard input
    #[arg(short = 'p', long = "password", value_name = "PASSWORD")]
    password: Option<String>,
    /// Sets the user type; a super user has all permissions
    #[arg(short = 't', long = "userType", value_name = "Normal|Super")]
    kind: Option<String>,
    /// Also allows Pub and Sub on these resources, written as in createAcl: 'Topic:orders,Group:shop-*'
    #[arg(long, value_name = "RESOURCES")]
    allow: Option<String>,
}

/// # Errors
/// A set refuses or cannot be reached; the others have done it. So it is with every change here.
pub async fn create(admin: &Admin, args: &CreateArgs) -> anyhow::Result<()> {
    let user = UserInfo {
        username: Some(args.name.clone()),
        password: Some(password::new_or(args.password.as_deref(), &args.name)?),
        user_type: args.kind.clone(),
        user_status: None,
    };
    let create = async |addr: &str| admin.create_user_at(addr, &user).await;
    change(admin, &args.brokers, "create user", create).await?;
    let Some(resources) = &args.allow else {
        return Ok(());
    };
    let policy = policies::PutArgs::for_application(args.brokers.clone(), &args.name, resources);
    let allowed = policies::put(admin, &policy, "create acl").await;
    allowed.context("the user exists now, so add its permissions with createAcl")
}

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub struct UpdateArgs {
    #[command(flatten)]
    brokers: Brokers,
    #[arg(short = 'u', long = "username", value_name = "USER")]
    name: String,
    /// Reads the new password from a prompt or the standard input
    #[arg(long, group = "change", conflicts_with = "password")]
    read_password: bool,
    #[arg(
        short = 'p',
        long = "password",
        value_name = "PASSWORD",
        group = "change"
    )]
    password: Option<String>,
    #[arg(
        short = 't',
        long = "userType",
        value_name = "Normal|Super",
        group = "change"
    )]
    kind: Option<String>,
    #[arg(
        short = 's',
        long = "userStatus",
        value_name = "enable|disable",
        group = "change"
    )]
    status: Option<String>,
}

pub async fn update(admin: &Admin, args: &UpdateArgs) -> anyhow::Result<()> {
    let user = UserInfo {
        username: Some(args.name.clone()),
        password: match args.read_password {
            true => Some(password::new_or(None, &args.name)?),
            false => args.password.clone(),
        },
        user_type: args.kind.clone(),
        user_status: args.status.clone(),
    };
    let update = async |addr: &str| admin.update_user_at(addr, &user).await;
    change(admin, &args.brokers, "update user", update).await
}

#[derive(clap::Args)]
pub struct DeleteArgs {
    #[command(flatten)]
    brokers: Brokers,
    /// Also deletes the policies of the user
    #[arg(short = 'u', long = "username", value_name = "USER")]
    name: String,
}

pub async fn delete(admin: &Admin, args: &DeleteArgs) -> anyhow::Result<()> {
    let delete = async |addr: &str| admin.delete_user_at(addr, &args.name).await;
    change(admin, &args.brokers, "delete user", delete).await
}

#[derive(clap::Args)]
pub struct GetArgs {
    #[command(flatten)]
    brokers: Brokers,
    #[arg(short = 'u', long = "username", value_name = "USER")]
    name: String,
}

pub async fn get(admin: &Admin, args: &GetArgs) -> anyhow::Result<()> {
    let sets = args.brokers.sets(admin).await?;
    let get = async |addr: &str| admin.user_at(addr, &args.name).await;
    let answers = brokers::ask_each(&sets, get).await;
    let found = answers
        .found
        .iter()
        .filter_map(|answer| answer.found.clone());
    show(found.collect())?;
    answers.complete()
}

#[derive(clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    brokers: Brokers,
    /// Only users whose name contains this text
    #[arg(short = 'f', long = "filter", value_name = "TEXT", default_value = "")]
    filter: String,
}

/// Of a cluster the users of each set, once where they are the same.
pub async fn list(admin: &Admin, args: &ListArgs) -> anyhow::Result<()> {
    let sets = args.brokers.sets(admin).await?;
    let list = async |addr: &str| admin.users_at(addr, &args.filter).await;
    let answers = brokers::ask_each(&sets, list).await;
    show(once(&answers, |user| {
        let [name, kind, status] = [&user.username, &user.user_type, &user.user_status]
            .map(|text| text.as_deref().unwrap_or("-"));
        format!("the user {name} ({kind}, {status})")
    }))?;
    answers.complete()
}

fn show(users: Vec<UserInfo>) -> anyhow::Result<()> {
    output::show(&users, |users| render(users))
}

fn render(users: &[UserInfo]) -> String {
    let text = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let rows = users.iter().map(|user| {
        [
            &user.username,
            &user.password,
            &user.user_type,
            &user.user_status,
        ]
        .map(text)
    });
    let rows: Vec<_> = rows.collect();
    table::render(
        ["#UserName", "#Password", "#UserType", "#UserStatus"],
        &rows,
    )
}

#[derive(clap::Args)]
pub struct CopyArgs {
    /// The broker set to copy from; needs a super user
    #[arg(short = 'f', long = "fromBroker", value_name = "ADDR")]
    from: String,
    #[arg(short = 't', long = "toBroker", value_name = "ADDR")]
    to: String,
    /// Names, comma-separated [default: all]
    #[arg(short = 'u', long = "usernames", value_name = "USERS")]
    names: Option<String>,
}

/// # Errors
/// One of the brokers refuses, or does not show the passwords.
pub async fn copy(admin: &Admin, args: &CopyArgs) -> anyhow::Result<()> {
    let names = listed(args.names.as_deref().unwrap_or_default());
    let mut users = admin.users_at(&args.from, "").await?;
    users.retain(|user| {
        names.is_empty() || user.username.as_ref().is_some_and(|n| names.contains(n))
    });
    for user in &users {
        let name = user.username.as_deref().unwrap_or_default();
        if user.password.is_none() {
            bail!(
                "{} returns the password of {name} to super users only",
                args.from
            );
        }
        match admin.user_at(&args.to, name).await? {
            Some(old) => {
                admin.update_user_at(&args.to, user).await?;
                let rights = |user: &UserInfo| {
                    [&user.user_type, &user.user_status]
                        .map(|text| text.as_deref().unwrap_or("-"))
                        .join(", ")
                };
                let (old, new) = (rights(&old), rights(user));
                if old != new {
                    eprintln!(
                        "mqadmin: {}: the user {name} was ({old}), and is now ({new})",
                        args.to
                    );
                }
            }
            None => admin.create_user_at(&args.to, user).await?,
        }
        let CopyArgs { from, to, .. } = args;
        output::print(&format!(
            "copy user of {name} from {from} to {to} success.\n"
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_have_a_line_each() {
        let user = |name: &str, password: Option<&str>| UserInfo {
            username: Some(name.to_owned()),
            password: password.map(str::to_owned),
            user_type: Some("Normal".to_owned()),
            user_status: Some("enable".to_owned()),
        };
        assert_eq!(
            render(&[user("alice", None), user("b", Some("pw"))]),
            "#UserName  #Password  #UserType  #UserStatus\n\
             alice      -          Normal     enable\n\
             b          pw         Normal     enable\n"
        );
    }
}
