import ArgumentParser
import Foundation
import OperatorTools
import SpineClient
import Synchronization
import Primitives

/// How the cluster is reached. The same for every verb that talks to one.
struct ConnectionOptions: ParsableArguments, Sendable {
    static let defaultEndpoints = "127.0.0.1:2379"

    @Option(
        name: .customLong("endpoints"),
        help: ArgumentHelp(
            "Comma-separated HOST:PORT; the first that responds is used. The current context is then ignored. (default: the context's, or \(defaultEndpoints))",
            valueName: "endpoints"))
    var namedEndpoints: String?
    @Option(name: .customLong("context"), help: ContextSelection.help)
    var namedContext: String?
    @Option(
        name: .customLong("keyspace"),
        help: ArgumentHelp(
            "The keyspace to use. (default: the context's, or default; all in `role show`, `audit search` and a backup's verbs other than export-etcd)",
            valueName: "keyspace"))
    var namedKeyspace: String?
    @Option(help: "Timeout of a call in seconds, across all endpoints.")
    var timeout = 10.0
    @Option(help: "PEM file of the CAs that sign the server's certificate.")
    var cacert: String?
    @Option(help: "PEM file of the client certificate.")
    var cert: String?
    @Option(help: "PEM file of that certificate's key.")
    var key: String?
    @Option(
        help: ArgumentHelp(
            "A file with one line, user:password. (default: $SPINE_CREDENTIALS_FILE, or $SPINE_USER and $SPINE_PASSWORD, or the context's)",
            valueName: "file"))
    var credentials: String?

    /// If the context cannot be read, `run` reports it before this is used.
    var keyspace: String { namedKeyspace ?? (try? selection())?.context[.keyspace] ?? "default" }

    /// A pipe can be read only once, and some verbs make several clients.
    private static let loaded = Mutex<SpineClient.Credentials?>(nil)

    /// Later clients of this process log in with these.
    static func use(_ credentials: SpineClient.Credentials) { loaded.withLock { $0 = credentials } }

    private var isReverting = false

    /// For the clients of a revert.
    var reverting: ConnectionOptions {
        var options = self
        options.isReverting = true
        return options
    }

    func validate() throws {
        ContextSelection.noteInvocation(named: namedContext, hasAddress: namedEndpoints != nil)
        guard (cert ?? "").isEmpty == (key ?? "").isEmpty else {
            throw ValidationError("--cert and --key must be given together")
        }
        guard timeout > 0, timeout <= 3600 else {
            throw ValidationError("--timeout must be between 0 and 3600 seconds")
        }
    }

    /// For the verbs that overwrite a cluster's data: a context that is merely current must not
    /// choose the cluster.
    func requireNamedCluster() throws {
        guard let selection = try selection(), !selection.isExplicit else { return }
        throw ValidationError(
            "this command does not use the current context (\(selection.name)); "
                + "name its cluster with --context NAME or --endpoints")
    }

    /// Whether an option, the environment or a context says which cluster is meant.
    func hasCluster() throws -> Bool {
        try namedEndpoints ?? selection()?.context[.endpoints] != nil
    }

    /// The options, completed from the environment and the context.
    func resolve() throws -> (endpoints: [String], settings: SpineClient.Settings) {
        let selection = try selection()
        let endpoints =
            try namedEndpoints ?? selection?.required(.endpoints, or: "--endpoints")
            ?? Self.defaultEndpoints
        func path(_ option: String?, _ field: ClusterContext.Field) -> String? {
            (option ?? selection?.context[field]).flatMap { $0.isEmpty ? nil : $0 }
        }
        var settings = SpineClient.Settings()
        settings.timeout = .milliseconds(Int64(timeout * 1000))
        settings.isReverting = isReverting
        settings.waitsAtLimits = true
        settings.credentials = try loadCredentials(selection)
        let security = SpineClient.Security(
            authorities: path(cacert, .cacert), certificate: path(cert, .cert), key: path(key, .key)
        )
        if security.authorities != nil || security.certificate != nil {
            settings.security = security
        }
        return (endpoints.split(separator: ",").map(String.init), settings)
    }

    /// Runs the verb with a client, and turns its failures into a line and an exit code.
    @_semantics("optimize.sil.specialize.generic.never")
    func run<Value>(
        keyspace: String? = nil, _ body: (SpineClient) async throws -> Value
    ) async throws -> Value {
        do {
            let (endpoints, settings) = try resolve()
            let client = try SpineClient(
                endpoints: endpoints, keyspace: keyspace ?? self.keyspace, settings: settings)
            return try await client.closing(after: body)
        } catch let error as SpineError {
            let context = (try? selection()).map { " [context \($0.name)]" } ?? ""
            complain(error.explained + context)
            throw ExitCode(error.code == .outcomeUnknown ? 3 : 1)
        } catch let error as OperatorError {
            throw refusal(error.description)
        }
    }

    /// For a verb that concerns the cluster, or takes its keyspace as an argument. Scripts may give `--keyspace` to
    /// every verb, so it is not refused.
    func runOnCluster(_ body: (SpineClient) async throws -> Void) async throws {
        if namedKeyspace != nil {
            complain("--keyspace does not apply to this command, and is ignored")
        }
        try await run(keyspace: "default", body)
    }

    /// A client of a second cluster, to which this one's credentials are never sent. The caller closes it.
    func client(
        ofContext name: String?, keyspace: String = "default",
        overriding given: [ClusterContext.Field: String?] = [:]
    )
        throws -> SpineClient
    {
        let selection: ContextSelection? = try ContextSelection.select(
            named: name, hasAddress: true)
        func value(_ field: ClusterContext.Field) -> String? {
            given[field].flatMap(\.self) ?? selection?.context[field]
        }
        let endpoints: String =
            try value(.endpoints) ?? selection?.required(.endpoints, or: "--from") ?? ""
        var settings = SpineClient.Settings()
        settings.timeout = .milliseconds(Int64(timeout * 1000))
        settings.credentials = try value(.credentials).map { try SpineClient.Credentials(file: $0) }
        let security = SpineClient.Security(
            authorities: value(.cacert), certificate: value(.cert), key: value(.key))
        if security.authorities != nil || security.certificate != nil {
            settings.security = security
        }
        return try SpineClient(
            endpoints: endpoints.split(separator: ",").map(String.init), keyspace: keyspace,
            settings: settings)
    }

    private func selection() throws -> ContextSelection? {
        try ContextSelection.select(named: namedContext, hasAddress: namedEndpoints != nil)
    }

    /// The command line comes first, `--context` included; then the environment; then the rest.
    private func loadCredentials(_ selection: ContextSelection?) throws -> SpineClient.Credentials?
    {
        // etcdctl's users type the password here, and an error must not repeat it.
        if let credentials, credentials.contains(":"),
            !FileManager.default.fileExists(atPath: credentials)
        {
            throw SpineError(
                code: .invalidArgument,
                message:
                    "--credentials names no file. Put user:password into a file, or set SPINE_USER and SPINE_PASSWORD"
            )
        }
        let stored = selection?.context[.credentials]
        let named = credentials ?? (selection?.isExplicit == true ? stored : nil)
        return try Self.loaded.withLock { loaded in
            if loaded == nil, let named { loaded = try SpineClient.Credentials(file: named) }
            if loaded == nil { loaded = try SpineClient.Credentials.fromEnvironment() }
            if loaded == nil, let stored { loaded = try SpineClient.Credentials(file: stored) }
            return loaded
        }
    }
}

extension SpineError {
    /// With advice, where etcd's words give none.
    var explained: String {
        if case .approvalRequired = cause { return message }
        return remedy.map { "\(self): \($0)" } ?? description
    }
}
