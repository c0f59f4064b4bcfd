import AccessModel
import Primitives
import RecordModel
import StoreAPI

/// One thing that administrators control. A state of the cluster gives each a value as text, or none.
package enum AdministrativeFact: Hashable {
    typealias State = [AdministrativeFact: String]

    case user(String)
    case grant(user: String, role: String)
    case role(String)
    /// Its value is `read`, `write` or `readwrite`.
    case permission(role: String, keyspace: KeyspaceID, key: Bytes, rangeEnd: Bytes)
    case limits(actor: String)
    case authentication, recordPolicy, auditing
    case setting(ClusterSettings.Name)
    /// The keyspace that had the name at the clean moment.
    case original(keyspace: String)
    /// A later one.
    case created(keyspace: String)
    case retention(keyspace: String)

    // Backups do not have these, so only the audit log shows their changes.
    case password(user: String)
    case approver(quotedName: String)
    case twoPersonRule, backups
    case load(keyspace: String)

    var keyspace: String? {
        switch self {
        case .original(let name), .created(let name), .retention(let name), .load(let name): name
        default: nil
        }
    }

    /// Its removal removes this too.
    var parents: [AdministrativeFact] {
        switch self {
        case .grant(let user, let role): [.user(user), .role(role)]
        case .permission(let role, _, _, _): [.role(role)]
        default: []
        }
    }

    /// Whether somebody may do more under this value than without it.
    func givesRights(as value: String?) -> Bool {
        switch self {
        case .user, .grant, .permission, .password, .approver: value != nil
        case .authentication, .recordPolicy: value == "off"
        default: false
        }
    }

    /// - Parameter value: after the change.
    func change(to value: String?) -> String {
        let verb: String = value == nil ? "removed" : "added"
        return switch self {
        case .user(let name): "user \(name) was \(verb)"
        case .grant(let user, let role):
            "user \(user) \(value == nil ? "lost" : "got") the role \(role)"
        case .role(let name): "role \(name) was \(verb)"
        case .permission(let role, let keyspace, let key, let end):
            "role \(role) \(value.map { "got \($0)" } ?? "lost its") permission on \(Self.keys(key, end).description) in keyspace \(keyspace.name)"
        case .limits(let actor): "the limits of \(actor.isEmpty ? "all users" : actor) were changed"
        case .authentication: "authentication was turned \(value ?? "off")"
        case .recordPolicy: "the record policy was turned \(value ?? "off")"
        case .auditing: "the audited keyspaces were changed"
        case .setting(let name):
            "the setting \(name.rawValue) became \(name.abbreviating(value ?? "").debugDescription)"
        case .original(let name): "keyspace \(name) was deleted"
        case .created(let name): "keyspace \(name) was created"
        case .retention(let name): "the retention of keyspace \(name) became \(value ?? "")"
        case .password(let user): "the credentials of user \(user) were changed"
        case .approver(let name): "approver \(name) was \(verb)"
        case .twoPersonRule: "the two-person rule was changed"
        case .backups: "the backup settings were changed"
        case .load(let name): "keyspace \(name) was loaded"
        }
    }

    /// The command that gives it a value. Only an original keyspace needs more than that.
    func command(for value: String?) -> String {
        let isWanted: Bool = value != nil
        let words: [String] =
            switch self {
            case .user(let name): ["user", isWanted ? "add" : "delete", name]
            case .grant(let user, let role):
                ["user", isWanted ? "grant-role" : "revoke-role", user, role]
            case .role(let name): ["role", isWanted ? "add" : "delete", name]
            case .permission(let role, let keyspace, let key, let end):
                Self.permissionWords(role, value, Self.keys(key, end), in: keyspace)
            case .limits(let actor): ["auth", "limit"] + (actor.isEmpty ? [] : [actor])
            case .authentication: ["auth", value == "on" ? "enable" : "disable"]
            case .recordPolicy: ["auth", "record-policy", value ?? "off"]
            case .auditing: ["audit", "set"]
            case .setting(let name):
                ["settings", "set", name.rawValue, name.holdsCertificates ? "FILE" : value ?? ""]
            case .original(let name), .created(let name), .load(let name):
                isWanted
                    ? ["keyspace", "create", name]
                    : ["keyspace", "delete", name, "--confirm", name]
            case .retention(let name):
                ["retention", "set", "--keyspace", name]
                    + "--\(value ?? "all")".split(separator: " ").map(String.init)
            case .password(let user): ["user", "passwd", user]
            case .approver: ["approval", isWanted ? "enrol" : "remove", "NAME"]
            case .twoPersonRule: ["approval", "enable"]
            case .backups: ["backup", "enable"]
            }
        return Self.command(words)
    }

    private typealias Keys = (description: String, words: [String], flags: [String])

    /// A range as etcd encodes it, for people and for `spinectl role`. A key that is no text gets a placeholder.
    private static func keys(_ key: Bytes, _ end: Bytes) -> Keys {
        func text(_ bytes: Bytes) -> (shown: String, word: String) {
            let decoded = String(decoding: bytes, as: UTF8.self)
            guard Bytes(decoded.utf8) == bytes, !bytes.contains(where: { $0 < 0x20 }) else {
                return ("0x\(Hex.encode(bytes))", "KEY")
            }
            return (decoded.debugDescription, decoded)
        }
        let (first, last) = (text(key), text(end))
        if end.isEmpty { return ("the key \(first.shown)", [first.word], []) }
        if end == [0] {
            if key.isEmpty || key == [0] { return ("all keys", [""], ["--prefix"]) }
            return ("the keys from \(first.shown)", [first.word], ["--from-key"])
        }
        if end == key.prefixSuccessor {
            return ("the prefix \(first.shown)", [first.word], ["--prefix"])
        }
        return ("the keys from \(first.shown) up to \(last.shown)", [first.word, last.word], [])
    }

    /// - Parameter kind: nil revokes.
    private static func permissionWords(
        _ role: String, _ kind: String?, _ keys: Keys, in keyspace: KeyspaceID
    ) -> [String] {
        let verb: [String] = ["role", kind == nil ? "revoke-permission" : "grant-permission"]
        var arguments: [String] = [role]
        if let kind { arguments.append(kind) }
        arguments += keys.words
        let flags: [String] = keys.flags + ["--keyspace", keyspace.name]
        guard arguments.contains(where: { $0.hasPrefix("-") }) else {
            return verb + arguments + flags
        }
        return verb + flags + ["--"] + arguments
    }

    package static func command(_ words: [String]) -> String { "`spinectl \(quoted(words))`" }

    /// An intruder chooses some of the words, and an operator pastes them into a shell.
    package static func quoted(_ words: [String]) -> String {
        let quoted: [String] = words.map { word in
            let isPlain: Bool =
                !word.isEmpty
                && word.allSatisfy {
                    $0.isASCII && ($0.isLetter || $0.isNumber || "-_./:@,=".contains($0))
                }
            guard !isPlain else { return word }
            let inner: [String] = word.unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }
            return "'\(inner.joined())'"
        }
        return quoted.joined(separator: " ")
    }
}

extension AdministrativeFact.State {
    /// - Parameter policy: nil if authentication has never been on.
    mutating func add(_ policy: Policy?, isEnabled: Bool) {
        self[.authentication] = policy != nil && isEnabled ? "on" : "off"
        guard let policy else { return }
        self[.recordPolicy] = policy.recordPolicy == false ? "off" : "on"
        self[.auditing] = [policy.auditedReads, policy.auditedWrites, policy.unauditedBases].map {
            "\($0.sorted().map(\.rawValue))"
        }.joined(separator: " ")
        // An entry for a bearer token's subject only locks it out.
        for (name, user) in policy.users where !name.hasPrefix("jwt:") {
            self[.user(name)] = ""
            for role in user.roles { self[.grant(user: name, role: role)] = "" }
        }
        for (role, permissions) in policy.roles where BuiltInRole(rawValue: role) == nil {
            self[.role(role)] = ""
            for each in permissions {
                let fact: AdministrativeFact = .permission(
                    role: role, keyspace: each.keyspace, key: each.key, rangeEnd: each.rangeEnd)
                self[fact] = "\(each.kind)".lowercased()
            }
        }
        for (actor, limits) in policy.limits { self[.limits(actor: actor)] = "\(limits)" }
    }

    mutating func add(_ retention: Retention, of keyspace: KeyspaceID) {
        self[.retention(keyspace: keyspace.whole.name)] =
            switch retention {
            case .all: "all"
            case .uncompacted: "uncompacted"
            case .age(let seconds): "age \(seconds)s"
            case .revisions(let count): "revisions \(count)"
            }
    }
}
