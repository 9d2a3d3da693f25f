use keelstone_etcd_api::{
    ApiError, authpb,
    pb::{self, kv_client::KvClient},
    v3electionpb as election, v3lockpb as lock,
};
use tonic::Request;

use super::{
    Checked,
    client::{Client, fails, get, put, said},
    holds, rows, same,
};

fn text(name: &str) -> String {
    name.to_owned()
}

async fn user(client: &Client, name: &str, password: &str) -> Checked {
    let request = pb::AuthUserAddRequest { name: text(name), password: text(password), ..Default::default() };
    said(client.auth().user_add(request).await).map(drop)
}

async fn role(client: &Client, name: &str) -> Checked {
    said(client.auth().role_add(pb::AuthRoleAddRequest { name: text(name) }).await).map(drop)
}

async fn grant_role(client: &Client, user: &str, role: &str) -> Checked {
    let request = pb::AuthUserGrantRoleRequest { user: text(user), role: text(role) };
    said(client.auth().user_grant_role(request).await).map(drop)
}

async fn permit(client: &Client, role: &str, key: &str, range_end: &str) -> Checked {
    let perm = authpb::Permission { perm_type: 2, key: text(key).into(), range_end: text(range_end).into() };
    let request = pb::AuthRoleGrantPermissionRequest { name: text(role), perm: Some(perm) };
    said(client.auth().role_grant_permission(request).await).map(drop)
}

async fn forget(client: &Client, users: &[&str], roles: &[&str]) {
    // Errors are ignored: a user or role that does not exist needs no deletion.
    for name in users {
        let _ = client.auth().user_delete(pb::AuthUserDeleteRequest { name: text(name) }).await;
    }
    for role in roles {
        let _ = client.auth().role_delete(pb::AuthRoleDeleteRequest { role: text(role) }).await;
    }
}

async fn token(client: &Client, name: &str, password: &str) -> Result<String, String> {
    let request = pb::AuthenticateRequest { name: text(name), password: text(password) };
    Ok(said(client.auth().authenticate(request).await)?.token)
}

fn with<T>(request: T, token: &str) -> Request<T> {
    let mut request = Request::new(request);
    request.metadata_mut().insert("token", token.parse().unwrap());
    request
}

/// The checks that hold while authentication is on. `root` may do everything, `walker` may only use keys below `a/`.
async fn enabled(client: &Client, root: &str) -> Checked {
    let kv = || KvClient::new(client.channel.clone());
    fails(kv().range(get("x")).await, ApiError::UserEmpty)?;
    fails(kv().range(with(get("x"), "nonsense")).await, ApiError::InvalidAuthToken)?;
    let wrong = pb::AuthenticateRequest { name: text("walker"), password: text("wrong") };
    fails(client.auth().authenticate(wrong).await, ApiError::AuthFailed)?;
    let certified = pb::AuthenticateRequest { name: text("certified"), password: text("c") };
    fails(client.auth().authenticate(certified).await, ApiError::NoPasswordUser)?;
    let walker = token(client, "walker", "w").await?;
    said(kv().put(with(put("a/1", "x"), &walker)).await)?;
    same!(said(kv().range(with(get("a/1"), &walker)).await)?.count, 1);
    fails(kv().put(with(put("b", "x"), &walker)).await, ApiError::PermissionDenied)?;
    let beyond = pb::RangeRequest { range_end: "b".into(), ..get("a/") };
    fails(kv().range(with(beyond, &walker)).await, ApiError::PermissionDenied)?;
    let list = with(pb::AuthUserListRequest {}, &walker);
    fails(client.auth().user_list(list).await, ApiError::PermissionDenied)?;
    said(kv().put(with(put("b", "x"), root)).await)?;
    let status = said(client.auth().auth_status(with(pb::AuthStatusRequest {}, root)).await)?;
    holds!(status.enabled && status.auth_revision > 1, status);
    Ok(())
}

rows! {
    "users: add, get, list, change the password, delete; twice and missing" => |client| {
        forget(&client, &["u1"], &[]).await;
        user(&client, "u1", "p").await?;
        let again = pb::AuthUserAddRequest { name: text("u1"), password: text("p"), ..Default::default() };
        fails(client.auth().user_add(again).await, ApiError::UserAlreadyExists)?;
        let empty = pb::AuthUserAddRequest::default();
        fails(client.auth().user_add(empty).await, ApiError::UserEmpty)?;
        let users = said(client.auth().user_list(pb::AuthUserListRequest {}).await)?.users;
        holds!(users.contains(&text("u1")), users);
        let change = pb::AuthUserChangePasswordRequest { name: text("u1"), password: text("q"), ..Default::default() };
        said(client.auth().user_change_password(change).await)?;
        said(client.auth().user_delete(pb::AuthUserDeleteRequest { name: text("u1") }).await)?;
        let missing = client.auth().user_get(pb::AuthUserGetRequest { name: text("u1") }).await;
        fails(missing, ApiError::UserNotFound)?;
        let missing = client.auth().user_delete(pb::AuthUserDeleteRequest { name: text("u1") }).await;
        fails(missing, ApiError::UserNotFound)
    }
    "roles: add, permissions, get, list, delete; twice and missing" => |client| {
        forget(&client, &[], &["r1"]).await;
        role(&client, "r1").await?;
        let again = client.auth().role_add(pb::AuthRoleAddRequest { name: text("r1") }).await;
        fails(again, ApiError::RoleAlreadyExists)?;
        let nameless = client.auth().role_add(pb::AuthRoleAddRequest::default()).await;
        fails(nameless, ApiError::RoleEmpty)?;
        let grant = |perm| pb::AuthRoleGrantPermissionRequest { name: text("r1"), perm };
        fails(client.auth().role_grant_permission(grant(None)).await, ApiError::PermissionNotGiven)?;
        let of_no_key = client.auth().role_grant_permission(grant(Some(authpb::Permission::default()))).await;
        fails(of_no_key, ApiError::InvalidAuthManagement)?;
        permit(&client, "r1", "k", "l").await?;
        let perms = said(client.auth().role_get(pb::AuthRoleGetRequest { role: text("r1") }).await)?.perm;
        holds!(perms.len() == 1 && perms[0].key == "k" && perms[0].range_end == "l", perms);
        let revoke = || pb::AuthRoleRevokePermissionRequest { role: text("r1"), key: "k".into(), range_end: "l".into() };
        said(client.auth().role_revoke_permission(revoke()).await)?;
        let again = client.auth().role_revoke_permission(revoke()).await;
        fails(again, ApiError::PermissionNotGranted)?;
        let roles = said(client.auth().role_list(pb::AuthRoleListRequest {}).await)?.roles;
        holds!(roles.contains(&text("r1")), roles);
        said(client.auth().role_delete(pb::AuthRoleDeleteRequest { role: text("r1") }).await)?;
        let missing = client.auth().role_get(pb::AuthRoleGetRequest { role: text("r1") }).await;
        fails(missing, ApiError::RoleNotFound)
    }
    "roles of users: grant and revoke; a missing role" => |client| {
        forget(&client, &["u2"], &["r2"]).await;
        user(&client, "u2", "p").await?;
        role(&client, "r2").await?;
        grant_role(&client, "u2", "r2").await?;
        same!(said(client.auth().user_get(pb::AuthUserGetRequest { name: text("u2") }).await)?.roles, ["r2"]);
        let revoke = || pb::AuthUserRevokeRoleRequest { name: text("u2"), role: text("r2") };
        said(client.auth().user_revoke_role(revoke()).await)?;
        fails(client.auth().user_revoke_role(revoke()).await, ApiError::RoleNotGranted)?;
        let missing = pb::AuthUserGrantRoleRequest { user: text("u2"), role: text("none") };
        let found = client.auth().user_grant_role(missing).await;
        forget(&client, &["u2"], &["r2"]).await;
        fails(found, ApiError::RoleNotFound)
    }
    "AuthEnable needs the user root; Authenticate needs authentication" => |client| {
        let none = pb::AuthenticateRequest { name: text("root"), password: text("r") };
        fails(client.auth().authenticate(none).await, ApiError::AuthNotEnabled)?;
        fails(client.auth().auth_enable(pb::AuthEnableRequest {}).await, ApiError::RootUserNotExist)?;
        user(&client, "root", "r").await?;
        let roleless = client.auth().auth_enable(pb::AuthEnableRequest {}).await;
        forget(&client, &["root"], &[]).await;
        fails(roleless, ApiError::RootRoleNotExist)
    }
    "with authentication: tokens, permissions of ranges, administration by root alone" => |client| {
        forget(&client, &["root", "walker", "certified"], &["root", "walk"]).await;
        user(&client, "root", "r").await?;
        role(&client, "root").await?;
        grant_role(&client, "root", "root").await?;
        user(&client, "walker", "w").await?;
        let options = Some(authpb::UserAddOptions { no_password: true });
        let certified = pb::AuthUserAddRequest { name: text("certified"), options, ..Default::default() };
        said(client.auth().user_add(certified).await)?;
        role(&client, "walk").await?;
        permit(&client, "walk", "a/", "a0").await?;
        grant_role(&client, "walker", "walk").await?;
        said(client.auth().auth_enable(pb::AuthEnableRequest {}).await)?;
        let root = token(&client, "root", "r").await?;
        let checked = enabled(&client, &root).await;
        // Every other row needs it off again.
        said(client.auth().auth_disable(with(pb::AuthDisableRequest {}, &root)).await)?;
        forget(&client, &["root", "walker", "certified"], &["root", "walk"]).await;
        checked
    }
    "Lock and Unlock: one at a time, the key is the fence" => |client| {
        let lease = said(client.lease().lease_grant(pb::LeaseGrantRequest { ttl: 60, id: 0 }).await)?.id;
        let held = said(client.lock().lock(lock::LockRequest { name: "lock".into(), lease }).await)?;
        holds!(held.key.starts_with(b"lock/"), held);
        let mut second = client.lock();
        let wait = second.lock(lock::LockRequest { name: "lock".into(), lease: 0 });
        tokio::pin!(wait);
        let early = tokio::time::timeout(std::time::Duration::from_millis(300), &mut wait).await;
        holds!(early.is_err(), "the second one waits");
        said(client.lock().unlock(lock::UnlockRequest { key: held.key }).await)?;
        let next = said(wait.await)?;
        said(client.lock().unlock(lock::UnlockRequest { key: next.key }).await).map(drop)
    }
    "Campaign, Leader, Proclaim, Observe, Resign" => |client| {
        let lease = said(client.lease().lease_grant(pb::LeaseGrantRequest { ttl: 60, id: 0 }).await)?.id;
        let campaign = election::CampaignRequest { name: "e".into(), lease, value: "one".into() };
        let won = said(client.election().campaign(campaign).await)?.leader;
        holds!(won.as_ref().is_some_and(|leader| leader.rev > 0 && leader.lease == lease), won);
        let named = || election::LeaderRequest { name: "e".into() };
        let value = |answer: election::LeaderResponse| answer.kv.unwrap_or_default().value;
        same!(value(said(client.election().leader(named()).await)?), "one");
        let mut observed = said(client.election().observe(named()).await)?;
        let first = observed.message().await.map_err(|status| status.to_string())?.unwrap_or_default();
        same!(value(first), "one");
        let proclaim = election::ProclaimRequest { leader: won.clone(), value: "two".into() };
        said(client.election().proclaim(proclaim).await)?;
        let second = observed.message().await.map_err(|status| status.to_string())?.unwrap_or_default();
        same!(value(second), "two");
        said(client.election().resign(election::ResignRequest { leader: won.clone() }).await)?;
        fails(client.election().leader(named()).await, ApiError::ElectionNoLeader)?;
        let late = election::ProclaimRequest { leader: won, value: "three".into() };
        fails(client.election().proclaim(late).await, ApiError::ElectionNotLeader)?;
        fails(client.election().resign(election::ResignRequest::default()).await, ApiError::ElectionLeaderMissing)
    }
}
