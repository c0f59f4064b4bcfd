import SpineClient

extension FHIRClient {
    /// Where bearer tokens come from. The client keeps a token until a server refuses it, then gets another and repeats
    /// the request. A client certificate does not identify a caller of FHIR.
    public struct Authentication: Sendable, CustomStringConvertible, CustomReflectable {
        enum Source: Sendable {
            case login(Credentials, endpoints: [String])
            case provider(@Sendable () async throws -> String)
        }

        let source: Source

        /// Logs in as a user of the cluster, with the TLS settings of the FHIR endpoints.
        ///
        /// - Parameter endpoints: the members' client ports, as for `SpineClient`. The FHIR port has no login.
        public static func login(_ credentials: Credentials, at endpoints: [String]) -> Self {
            Self(source: .login(credentials, endpoints: endpoints))
        }

        /// One token, such as a JWT, which is never renewed.
        public static func token(_ token: String) -> Self { tokens { token } }

        /// A file whose only line is a token, of at most 16 KiB. Another program can renew it.
        public static func tokenFile(_ path: String) -> Self {
            tokens { try Credentials.secretLine(in: path, bytesMax: 16 << 10) }
        }

        /// Asks your identity provider. Concurrent requests share one call of the closure, which is cancelled after
        /// ``Settings/timeout``.
        public static func tokens(_ fetch: @escaping @Sendable () async throws -> String) -> Self {
            Self(source: .provider(fetch))
        }

        /// Never a secret.
        public var description: String {
            if case .login(let credentials, _) = source {
                "\(credentials)"
            } else {
                "bearer tokens"
            }
        }

        /// Empty, so that `dump` shows no secret.
        public var customMirror: Mirror { Mirror(self, children: []) }
    }
}

/// The token of all endpoints.
package actor TokenCache {
    struct Token: Sendable {
        /// nil if authentication is off.
        var text: String?
        var generation: Int
    }

    private let fetch: @Sendable () async throws -> String?
    private let login: SpineClient?
    private let timeout: Duration
    private var latest: Task<Result<String?, FHIRError>, Never>?
    private var generation = 0

    init(_ method: FHIRClient.Authentication, _ settings: FHIRClient.Settings) throws(FHIRError) {
        timeout = settings.timeout
        switch method.source {
        case .provider(let provider): (fetch, login) = (provider, nil)
        case .login(let credentials, let endpoints):
            var own = SpineClient.Settings()
            (own.timeout, own.security) = (settings.timeout, settings.security)
            let client: SpineClient
            do throws(SpineError) {
                try SpineClient.refuseClearText(to: endpoints, own.security)
                client = try SpineClient(endpoints: endpoints, settings: own)
            } catch {
                throw .invalid("the login's endpoints: \(error.message)")
            }
            login = client
            fetch = { try await client.tokenIfRequired(for: credentials) }
        }
    }

    deinit { Task { [login] in await login?.close() } }

    /// - Parameter refused: of the requests that were refused with one token, only the first fetches another.
    func token(replacing refused: Token? = nil) async throws(FHIRError) -> Token {
        if refused?.generation == generation { discard() }
        let task = latest ?? Task { [fetch, timeout] in await Self.run(fetch, for: timeout) }
        let awaited = generation
        latest = task
        switch await task.value {
        case .success(let text): return Token(text: text, generation: awaited)
        case .failure(let error):
            if generation == awaited { discard() }
            throw error
        }
    }

    func close() async {
        latest?.cancel()
        await login?.close()
    }

    private func discard() { (latest, generation) = (nil, generation + 1) }

    private static func run(
        _ fetch: @escaping @Sendable () async throws -> String?, for timeout: Duration
    ) async -> Result<String?, FHIRError> {
        do {
            let text = try await withThrowingTaskGroup(of: String?.self) { tasks in
                tasks.addTask { try await fetch() }
                tasks.addTask {
                    try await Task.sleep(for: timeout)
                    throw SpineError(code: .unavailable, message: "timed out")
                }
                defer { tasks.cancelAll() }
                return try await tasks.next() ?? nil
            }
            guard text.map(URLText.isVisibleASCII) != false else {
                return .failure(.invalid("a token must be ASCII text without spaces or line ends"))
            }
            return .success(text)
        } catch {
            let isOutage = (error as? SpineError)?.code == .unavailable
            return .failure(
                FHIRError(
                    isOutage ? .unavailable : .unauthenticated, "cannot get a token: \(error)"))
        }
    }
}
