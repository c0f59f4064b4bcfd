import Logging
import NIOCore
import NIOPosix
import NIOSSL
import Synchronization

/// The certificate that is shown in handshakes. Files that were replaced are taken from the next
/// handshake on, so that a certificate is renewed without a restart; when they cannot be used, the
/// one before goes on and the log says why.
final class CertificateStore: Sendable {
    /// How often the files are looked at, however many handshakes there are.
    static let lookInterval: TimeAmount = .seconds(1)

    private struct State {
        var loaded: LoadedCertificate
        var lookedAt: NIODeadline
        var isLooking = false
        /// What was last complained of, so that each handshake does not say it again.
        var complaint: String?
    }

    private let files: CertificateFiles
    private let state: Mutex<State>
    private let logger: Logger

    /// Blocks.
    init(_ files: CertificateFiles, logger: Logger) throws(TransportSecurityError) {
        self.files = files
        self.logger = logger
        state = Mutex(State(loaded: try files.load(), lookedAt: .now()))
    }

    var current: LoadedCertificate { state.withLock { $0.loaded } }

    /// For `TLSConfiguration.sslContextCallback`: called on an event loop, which does not wait for
    /// the disk.
    func provide(_ promise: EventLoopPromise<NIOSSLContextConfigurationOverride>) {
        guard beginLook() else { return promise.succeed(override()) }
        NIOThreadPool.singleton.submit { [self] _ in
            look()
            promise.succeed(override())
        }
    }

    /// When the chain that the next handshake will show expires, in seconds since 1970. Blocks, because
    /// it reloads replaced files: a listener may go without a handshake for weeks.
    func expiry() -> Int? {
        if beginLook() { look() }
        return current.chain.map(\.notValidAfter).min()
    }

    /// - Returns: true if the caller must call `look`.
    private func beginLook() -> Bool {
        state.withLock { state in
            guard !state.isLooking, .now() - state.lookedAt >= Self.lookInterval else {
                return false
            }
            state.isLooking = true
            return true
        }
    }

    private func override() -> NIOSSLContextConfigurationOverride {
        let loaded = current
        var override = NIOSSLContextConfigurationOverride()
        override.certificateChain = loaded.chainSources
        override.privateKey = loaded.keySource
        return override
    }

    /// Reads the files again if they have changed. Blocks.
    private func look() {
        var next: Result<LoadedCertificate, TransportSecurityError>?
        if files.haveChanged(since: current) {
            next = Result { () throws(TransportSecurityError) in try files.load() }
        }
        let complaint: String? = state.withLock { state in
            state.isLooking = false
            state.lookedAt = .now()
            switch next {
            case nil: return nil
            case .success(let loaded):
                state.loaded = loaded
                state.complaint = nil
                return nil
            case .failure(let error):
                defer { state.complaint = error.description }
                return state.complaint == error.description ? nil : error.description
            }
        }
        if let complaint {
            logger.error(
                "failed to load the new certificate, keeping the previous one: \(complaint)")
        } else if case .success = next {
            logger.notice(
                "certificate replaced", metadata: ["certificate": "\(files.certificate)"])
        }
    }
}
