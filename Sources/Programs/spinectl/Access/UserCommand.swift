import AccessModel
import ArgumentParser
import SpineClient
import SwiftProtobuf
import WireProtocol

/// RPCs: the `User…` methods of `etcdserverpb.Auth`, and `LockUser` and `UnlockUser` of `spine.v1.Access`.
struct UserCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "user", abstract: "Manage users, their passwords and their roles.",
        examples: ["spinectl user list"],
        subcommands: [
            Create.self, List.self, Show.self, Delete.self, Passwd.self, GrantRole.self,
            RevokeRole.self, Lock.self, Unlock.self,
        ])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create",
            abstract: "Create a user without roles.",
            examples: ["spinectl user create dispensing --password-file password.txt"],
            aliases: ["add"])
        @OptionGroup var access: AccessOptions
        @OptionGroup var password: PasswordOptions
        @Argument var name: String
        @Flag(help: "The user has only a client certificate with this common name.")
        var noPassword = false

        func validate() throws {
            if noPassword, password.passwordFile != nil {
                throw ValidationError("--no-password contradicts --password-file")
            }
            // Not repeated, since it probably holds a password.
            if name.utf8.contains(UInt8(ascii: ":")), !noPassword {
                throw ValidationError(
                    "a name with a colon cannot be used in a credentials file; give the password with --password-file"
                )
            }
        }

        func run() async throws {
            var request = Etcdserverpb_AuthUserAddRequest()
            (request.name, request.options.noPassword) = (name, noPassword)
            if !noPassword { request.password = try password.password(for: name) }
            try await access.change(
                MethodPath.Auth.userAdd, request, done: "user \(escaped(name)) added")
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List the users with their roles.",
            examples: ["spinectl user list"])
        @OptionGroup var access: AccessOptions

        private struct Row: Encodable {
            var name: String
            var login: String
            var roles: [String]
        }

        func run() async throws {
            let rows = try await access.policy().users.sorted { $0.key < $1.key }.map {
                name, user in
                Row(
                    name: name,
                    login: user.isLocked
                        ? "locked" : user.passwordHash.isEmpty ? "certificate" : "password",
                    roles: user.roles.sorted())
            }
            try access.output.print(
                columns: ["USER", "LOGIN", "ROLES"],
                rows: rows.map {
                    [$0.name, $0.login, $0.roles.joined(separator: " ")].map(escaped)
                },
                json: rows)
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show",
            abstract: "Show a user's roles. Users may view their own.",
            examples: ["spinectl user show dispensing"], aliases: ["get"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String

        func run() async throws {
            try access.refuseKeyspace()
            try await access.connection.run { client in
                let roles = try await client.readAccess(
                    MethodPath.Auth.userGet,
                    Etcdserverpb_AuthUserGetRequest.with { $0.name = name },
                    Etcdserverpb_AuthUserGetResponse.self
                ).roles
                try access.output.print(
                    columns: ["ROLE"], rows: roles.map { [escaped($0)] }, json: ["roles": roles])
            }
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Delete a user, and end their tokens and streams.",
            examples: ["spinectl user delete dispensing"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String

        func run() async throws {
            try await access.change(
                MethodPath.Auth.userDelete,
                Etcdserverpb_AuthUserDeleteRequest.with { $0.name = name },
                done: "user \(escaped(name)) deleted")
        }
    }

    struct Passwd: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "passwd",
            abstract: "Set a user's password, revoke their tokens and unlock them.",
            examples: ["spinectl user passwd dispensing --password-file password.txt"])
        @OptionGroup var access: AccessOptions
        @OptionGroup var password: PasswordOptions
        @Argument var name: String

        func run() async throws {
            var request = Etcdserverpb_AuthUserChangePasswordRequest()
            (request.name, request.password) = (name, try password.password(for: name))
            try await access.change(
                MethodPath.Auth.userChangePassword, request,
                done: "password of \(escaped(name)) changed")
        }
    }

    struct GrantRole: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "grant-role",
            abstract: "Grant a role to a user.",
            examples: ["spinectl user grant-role dispensing pharmacy"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String
        @Argument var role: String

        func run() async throws {
            try await access.change(
                MethodPath.Auth.userGrantRole,
                Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = (name, role) },
                done: "role \(escaped(role)) granted to \(escaped(name))")
        }
    }

    struct RevokeRole: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke-role",
            abstract: "Revoke a role from a user.",
            examples: ["spinectl user revoke-role dispensing pharmacy"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String
        @Argument var role: String

        func run() async throws {
            try await access.change(
                MethodPath.Auth.userRevokeRole,
                Etcdserverpb_AuthUserRevokeRoleRequest.with { ($0.name, $0.role) = (name, role) },
                done: "role \(escaped(role)) revoked from \(escaped(name))")
        }
    }

    struct Lock: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "lock",
            abstract: "Lock a stolen user out at once.",
            discussion:
                "It needs the role recovery, and refuses the user's password, certificates and tokens. Only an administrator can undo it, with passwd or unlock, or lock a user with the role root. root cannot be locked.",
            examples: ["spinectl user lock dispensing"]
        )
        @OptionGroup var access: AccessOptions
        @Argument(help: "A user, or jwt:SUBJECT as the audit log names it.") var name: String

        func run() async throws {
            try await access.change(
                MethodPath.Access.lockUser, Spine_V1_LockUserRequest.with { $0.name = name },
                done: "user \(escaped(name)) locked")
        }
    }

    struct Unlock: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "unlock",
            abstract: "Accept a locked user's password, certificates or bearer tokens again.",
            discussion:
                "Replace the client CA first, or a stolen certificate works again. If the password was stolen, or a restore erased it, use passwd.",
            examples: ["spinectl user unlock dispensing"]
        )
        @OptionGroup var access: AccessOptions
        @Argument var name: String

        func run() async throws {
            try await access.change(
                MethodPath.Access.unlockUser, Spine_V1_UnlockUserRequest.with { $0.name = name },
                done: "user \(escaped(name)) unlocked")
        }
    }
}
