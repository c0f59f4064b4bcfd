import AccessModel
import ArgumentParser
import struct Foundation.Data
import Primitives
import RecordModel
import SpineClient
import SwiftProtobuf
import WireProtocol

/// RPCs: the `Role…` methods of `etcdserverpb.Auth`.
struct RoleCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "role", abstract: "Manage roles and their permissions.",
        examples: ["spinectl role list"],
        subcommands: [
            Create.self, List.self, Show.self, Delete.self, GrantPermission.self,
            RevokePermission.self,
        ])

    /// The keys of a permission, in the keyspace of `--keyspace`.
    struct Keys: ParsableArguments {
        @Argument(help: "A key; with --prefix, \"\" is every key.") var key: String
        @Argument(help: "The end of a range, which is excluded.") var end: String?
        @Flag(help: "Every key that starts with the key.") var prefix = false
        @Flag(help: "Every key from the key on.") var fromKey = false

        func validate() throws {
            guard [end != nil, prefix, fromKey].count(where: \.self) <= 1 else {
                throw ValidationError("give only one of an end, --prefix and --from-key")
            }
            guard !key.isEmpty || prefix || fromKey else {
                throw ValidationError("the key is empty; for every key, add --prefix")
            }
        }

        /// As etcdctl writes them.
        var bounds: (key: Data, end: Data) {
            let first = Bytes(key.utf8)
            guard prefix || fromKey else { return (Data(first), Data((end ?? "").utf8)) }
            return (
                Data(first.isEmpty ? [0] : first),
                Data((prefix ? first.prefixSuccessor : nil) ?? [0])
            )
        }
    }

    enum Kind: String, ExpressibleByArgument, CaseIterable { case read, write, readwrite }

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create",
            abstract: "Create a role without permissions.",
            examples: ["spinectl role create pharmacy"], aliases: ["add"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String

        func run() async throws {
            try await access.change(
                MethodPath.Auth.roleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = name },
                done: "role \(escaped(name)) added")
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Delete a role and remove it from its users.",
            examples: ["spinectl role delete pharmacy"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String

        func run() async throws {
            try await access.change(
                MethodPath.Auth.roleDelete,
                Etcdserverpb_AuthRoleDeleteRequest.with { $0.role = name },
                done: "role \(escaped(name)) deleted")
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List the roles with their permissions in every keyspace.",
            examples: ["spinectl role list"])
        @OptionGroup var access: AccessOptions

        func run() async throws {
            let policy = try await access.policy()
            let names = Set(policy.roles.keys).union(BuiltInRole.allCases.map(\.rawValue)).sorted()
            try RoleCommand.print(names.map { ($0, policy.roles[$0] ?? []) }, access.output)
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show",
            abstract: "Show a role's permissions. Users may view their own roles.",
            examples: ["spinectl role show pharmacy"], aliases: ["get"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String

        func run() async throws {
            var permissions: [Permission] = []
            var keyspaces =
                access.connection.namedKeyspace.map { [$0] } ?? KeyspaceID.all.map(\.name)
            if access.connection.namedKeyspace == nil {
                try await access.connection.run { client in
                    keyspaces =
                        try await client.keyspaces(serializable: true)?.map(\.name) ?? keyspaces
                    // Permissions outlive their keyspaces. Only an auditor can find those.
                    let granted = try? await client.policy().roles[name]?.map(\.keyspace.name)
                    keyspaces += Set(granted ?? []).subtracting(keyspaces).sorted()
                }
            }
            for keyspace in keyspaces where name != BuiltInRole.root.rawValue {
                try await access.connection.run(keyspace: keyspace) { client in
                    permissions += try await client.readAccess(
                        MethodPath.Auth.roleGet,
                        Etcdserverpb_AuthRoleGetRequest.with { $0.role = name },
                        Etcdserverpb_AuthRoleGetResponse.self
                    ).perm.map {
                        Permission(
                            keyspace: KeyspaceID(name: keyspace) ?? .default,
                            kind: Permission.Kind(rawValue: UInt8(clamping: $0.permType.rawValue))
                                ?? .read,
                            key: Bytes($0.key), rangeEnd: Bytes($0.rangeEnd))
                    }
                }
            }
            try RoleCommand.print([(name, permissions)], access.output)
        }
    }

    struct GrantPermission: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "grant-permission",
            abstract: "Let a role read or write keys of the keyspace.",
            examples: ["spinectl role grant-permission pharmacy readwrite prescription/ --prefix"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String
        @Argument(help: "read, write or readwrite.") var kind: Kind
        @OptionGroup var keys: Keys

        func run() async throws {
            var request = Etcdserverpb_AuthRoleGrantPermissionRequest()
            request.name = name
            request.perm.permType = kind == .read ? .read : kind == .write ? .write : .readwrite
            (request.perm.key, request.perm.rangeEnd) = keys.bounds
            try await access.change(
                MethodPath.Auth.roleGrantPermission, request, usesKeyspace: true,
                done: "permission granted to role \(escaped(name))")
        }
    }

    struct RevokePermission: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke-permission",
            abstract: "Revoke a permission, and end the watches and feeds that relied on it.",
            examples: ["spinectl role revoke-permission pharmacy prescription/ --prefix"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String
        @OptionGroup var keys: Keys

        func run() async throws {
            var request = Etcdserverpb_AuthRoleRevokePermissionRequest()
            request.role = name
            (request.key, request.rangeEnd) = keys.bounds
            try await access.change(
                MethodPath.Auth.roleRevokePermission, request, usesKeyspace: true,
                done: "permission revoked from role \(escaped(name))")
        }
    }

    private struct Row: Encodable {
        struct Granted: Encodable {
            var keyspace, access, keys: String
        }

        var name: String
        var builtIn: Bool
        var permissions: [Granted]
    }

    private static func print(
        _ roles: [(name: String, permissions: [Permission])], _ output: OutputOptions
    ) throws {
        let rows = roles.map { name, permissions in
            Row(
                name: name, builtIn: BuiltInRole(rawValue: name) != nil,
                permissions: permissions.map {
                    Row.Granted(
                        keyspace: $0.keyspace.name,
                        access: "\(Kind.allCases[Int($0.kind.rawValue)])", keys: $0.range.displayed)
                })
        }
        let table = rows.flatMap { row -> [[String]] in
            let name = escaped(row.name)
            let granted = row.permissions.map { [name, $0.keyspace, $0.access, $0.keys] }
            return granted.isEmpty
                ? [[name, "-", "-", row.builtIn ? "(built in)" : "(none)"]] : granted
        }
        try output.print(
            columns: ["ROLE", "KEYSPACE", "ACCESS", "KEYS"], rows: table, json: rows,
            inSnakeCase: true)
    }
}

extension KeyRange {
    /// `key`, `prefix*` or `[first, end)`.
    var displayed: String {
        let first = escaped(display(lower))
        switch end {
        case .single: return first
        case .before(let upper):
            return upper == lower.prefixSuccessor
                ? first + "*" : "[\(first), \(escaped(display(upper))))"
        case .unbounded: return lower.isEmpty ? "*" : "[\(first), ...)"
        }
    }
}
