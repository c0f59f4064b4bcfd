import ArgumentParser
import Foundation
import OperatorTools
import Synchronization

/// The context that a command uses (docs/reference/contexts.md).
struct ContextSelection {
    let name: String
    let context: ClusterContext
    /// It was named with `--context`, not by `SPINE_CONTEXT` or as the current context.
    let isExplicit: Bool

    static let store = ContextStore(environment: ProcessInfo.processInfo.environment)
    static let help = ArgumentHelp(
        "A context from `spinectl context set`. (default: $SPINE_CONTEXT, or the current context)",
        valueName: "name")

    /// Read once, so that a command which connects twice cannot change clusters in between.
    private static let loaded = Mutex<ContextFile?>(nil)

    static func variable(_ name: String) -> String? {
        ProcessInfo.processInfo.environment[name].flatMap { $0.isEmpty ? nil : $0 }
    }

    /// - Parameter hasAddress: the command names its own server. That may be another cluster, so
    ///   only a context named with `--context` applies.
    static func select(named: String?, hasAddress: Bool) throws -> ContextSelection? {
        guard named != nil || !hasAddress else { return nil }
        let file = try loaded.withLock { loaded in
            let file = try loaded ?? store.load()
            loaded = file
            return file
        }
        guard let name = named ?? variable("SPINE_CONTEXT") ?? file.current else { return nil }
        return ContextSelection(
            name: name, context: try file.context(named: name), isExplicit: named != nil)
    }

    /// The first `ConnectionOptions` of this process. The parser lets only one option group declare `--context`, and
    /// `TrustOptions` must follow it too.
    private static let invocation = Mutex<(named: String?, hasAddress: Bool)?>(nil)

    static func noteInvocation(named: String?, hasAddress: Bool) {
        invocation.withLock { $0 = $0 ?? (named: named, hasAddress: hasAddress) }
    }

    /// The field in the context that the command line selects.
    static func value(of field: ClusterContext.Field) throws -> String? {
        let given: (named: String?, hasAddress: Bool)? = invocation.withLock { $0 }
        return try select(named: given?.named, hasAddress: given?.hasAddress ?? false)?.context[
            field]
    }

    /// A field for which the built-in default would mean another cluster.
    func required(_ field: ClusterContext.Field, or option: String) throws -> String {
        if let value = context[field] { return value }
        throw OperatorError(
            "context \(name) has no \(field.rawValue); give \(option), or add it with "
                + "`spinectl context set \(name) --\(field.rawValue) …`")
    }
}
