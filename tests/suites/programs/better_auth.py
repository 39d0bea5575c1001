"""Better Auth, an authentication library: accounts, sessions, a password reset, and plugins that add to its schema."""

from typing import Any

from program import expect, node, sql, url

NPM = ["better-auth@1.7.30", "pg@8.23.1"]
ENVIRONMENT = {"BETTER_AUTH_TELEMETRY": "0", "BETTER_AUTH_SECRET": "a secret that is only for this test, and long enough"}

MIGRATE = """
    const plan = await require("better-auth/db/migration").getMigrations(options);
    await plan.runMigrations();
    return [plan.toBeCreated, plan.toBeAdded].map(changes => changes.map(change => change.table).sort());"""


def script(body: str, plugins: str = "plugins.organization(), plugins.admin()") -> Any:
    return node(f"""
        const plugins = require("better-auth/plugins"), password = "a test password", tokens = [];
        const options = {{
            baseURL: "http://127.0.0.1",
            database: new (require("pg").Pool)({{ connectionString: "{url()}" }}),
            emailAndPassword: {{ enabled: true, sendResetPassword: async ({{ token }}) => tokens.push(token) }},
            plugins: [{plugins}],
        }};
        let auth;
        const api = () => (auth ??= require("better-auth").betterAuth(options)).api;
        const outcome = request => request.then(() => "OK", error => error.body?.code ?? error.status ?? error.message);
        const signIn = async (name, secret = password) => {{
            const body = {{ email: `${{name}}@example.com`, password: secret }};
            const {{ headers }} = await api().signInEmail({{ body, returnHeaders: true }});
            return new Headers({{ cookie: headers.getSetCookie()[0].split(";")[0] }});
        }};
        {body}""")


def test_migrate() -> None:
    expect(script(MIGRATE, plugins=""), [["account", "session", "user", "verification"], []])


def test_sign_up() -> None:
    body = """
        const signUp = name => outcome(api().signUpEmail({ body: { name, email: `${name}@example.com`, password } }));
        const created = await Promise.all(["ada", "bob", "eve"].map(signUp));
        return [created, await signUp("ADA"), await outcome(signIn("ada", "wrong"))];"""
    expect(script(body, plugins=""), [["OK"] * 3, "USER_ALREADY_EXISTS_USE_ANOTHER_EMAIL", "INVALID_EMAIL_OR_PASSWORD"])


def test_plugins_extend_the_schema() -> None:
    expect(script(MIGRATE), [["invitation", "member", "organization"], ["session", "user"]])
    expect(script(MIGRATE), [[], []])


def test_revoke_sessions() -> None:
    result = script("""
        const headers = await signIn("ada"), other = await signIn("ada");
        const before = (await api().listSessions({ headers })).length;
        await api().revokeOtherSessions({ headers });
        return [before, (await api().getSession({ headers })).user.name, await api().getSession({ headers: other })];""")
    expect(result, [3, "ada", None])


def test_reset_token_works_once() -> None:
    result = script("""
        await api().requestPasswordReset({ body: { email: "eve@example.com" } });
        const reset = () => outcome(api().resetPassword({ body: { token: tokens[0], newPassword: "another password" } }));
        return [(await Promise.all([reset(), reset(), reset()])).sort(), await outcome(signIn("eve", "another password"))];""")
    expect(result, [["INVALID_TOKEN", "INVALID_TOKEN", "OK"], "OK"])


def test_invite_to_an_organization() -> None:
    sql('UPDATE "user" SET "emailVerified" = true')
    result = script("""
        const headers = await signIn("ada");
        await api().createOrganization({ headers, body: { name: "Tea", slug: "tea" } });
        const { id } = await api().createInvitation({ headers, body: { email: "bob@example.com", role: "member" } });
        await api().acceptInvitation({ headers: await signIn("bob"), body: { invitationId: id } });
        const { members, invitations } = await api().getFullOrganization({ headers });
        return [members.map(member => `${member.user.name} ${member.role}`).sort(), invitations.map(each => each.status)];""")
    expect(result, [["ada owner", "bob member"], ["accepted"]])


def test_administer_users() -> None:
    sql("""UPDATE "user" SET role = 'admin' WHERE name = 'ada'""")
    result = script("""
        const headers = await signIn("ada");
        const query = { searchValue: "example", sortBy: "name", sortDirection: "desc", limit: 2 };
        const { users, total } = await api().listUsers({ headers, query });
        await api().banUser({ headers, body: { userId: users[0].id } });
        await api().removeUser({ headers, body: { userId: users[1].id } });
        return [users.map(user => user.name), total, await outcome(signIn("eve", "another password"))];""")
    expect(result, [["eve", "bob"], 3, "BANNED_USER"])
    expect(sql("SELECT role FROM member"), ["owner"])
