import AccessModel
import NIOCore
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import Synchronization
import Telemetry
import WireProtocol

package struct UndeclaredMethods: Error, CustomStringConvertible {
    package var paths: [String]

    package var description: String {
        "no permission is declared for \(paths.joined(separator: ", "))"
    }
}

extension AccessController {
    /// Puts each method behind the permission that `EntryPoint.methods` declares for it.
    ///
    /// - Parameter verifier: nil if no identity provider is configured.
    package func guarded(_ methods: [String: RPCMethod], verifier: ProviderCaller.Verifier?)
        throws(UndeclaredMethods) -> [String: RPCMethod]
    {
        var guarded: [String: RPCMethod] = [:]
        for (path, method) in methods {
            guarded[path] = EntryPoint.methods[path].map {
                GuardedMethod(controller: self, entry: $0, verifier: verifier).wrap(method)
            }
        }
        guard guarded.count == methods.count else {
            throw UndeclaredMethods(paths: methods.keys.filter { guarded[$0] == nil }.sorted())
        }
        return guarded
    }
}

/// Runs a gRPC method only for calls that are admitted.
private struct GuardedMethod: Sendable {
    typealias Completion = @Sendable (Result<Admission, EtcdError>) -> Void

    let controller: AccessController
    let entry: EntryPoint
    let verifier: ProviderCaller.Verifier?

    func wrap(_ method: RPCMethod) -> RPCMethod {
        if entry.requirement == .anyone { return method }
        switch method {
        case .unary(let handle):
            return .unary { message, call, reply in
                // `SecuredStore` refuses such a call if authentication is enabled before it gets there.
                // One for a FHIR base is always admitted, since its audit entry needs the ticket.
                guard
                    controller.isEnabled || controller.needsAuthentication(isRemote: call.isRemote)
                        || entry.requirement == .keys
                            && (try? call.metadata.keyspace())?.isFHIR == true
                else { return handle(message, call, reply) }
                admit(message, call, isStream: false) { result in
                    switch result {
                    case .success: handle(message, call, reply)
                    case .failure(let error): reply.fail(RPCStatus(error))
                    }
                }
            }
        case .serverStreaming(let handle):
            return .serverStreaming { message, call, writer in
                admit(message, call, isStream: true) { result in
                    if open(result, call, writer, end: { writer.finish($0) }) {
                        handle(message, call, writer)
                    }
                }
            }
        case .bidirectional(let start):
            return .bidirectional { call, writer in
                let stream = GuardedStream(
                    controller: controller, writer: writer, eventLoop: call.eventLoop)
                admit(ByteBuffer(), call, isStream: true) { result in
                    let isOpen = open(result, call, writer) { status in
                        guard status.cause != .noLeader else {
                            return call.eventLoop.execute { stream.quorumLost() }
                        }
                        writer.finish(status)
                        call.eventLoop.execute { stream.cancelled() }
                    }
                    stream.admitted(isOpen ? start(call, writer) : nil)
                }
                stream.holdUntilAdmitted()
                return stream
            }
        }
    }

    /// - Returns: whether the stream's method may start.
    private func open(
        _ result: Result<Admission, EtcdError>, _ call: RPCCallContext, _ writer: RPCStreamWriter,
        end: @escaping @Sendable (RPCStatus) -> Void
    ) -> Bool {
        switch result {
        case .failure(let error): writer.finish(RPCStatus(error))
        case .success(let admission) where writer.isClosed: admission.callEnded()
        case .success(let admission):
            let expiry: Scheduled<Void>? = admission.principal?.token.map { token in
                call.eventLoop.scheduleTask(deadline: token.expiry) {
                    end(RPCStatus(EtcdError.credentialsChanged))
                }
            }
            admission.stream.withLock { ($0.end, $0.expiry) = (end, expiry) }
            controller.opened(admission)
        }
        return !writer.isClosed
    }

    /// Completes on the call's event loop: at once, unless a token must be verified, the policy confirmed or the call
    /// audited first.
    private func admit(
        _ message: ByteBuffer, _ call: RPCCallContext, isStream: Bool,
        _ completion: @escaping Completion
    ) {
        guard let verifier, case .token(let token) = call.credentials, Credentials.isJWT(token)
        else { return admit(message, call, nil, isStream: isStream, completion) }
        verifier(token, call.eventLoop) { verdict in
            // The issuer's keys are out of reach, which is not the caller's fault.
            if case .failure(let error) = verdict, error.cause == .notApplied, controller.isEnabled
            {
                controller.countDenial(AccessController.issuerUnavailable)
                return completion(.failure(error))
            }
            admit(message, call, verdict, isStream: isStream, completion)
        }
    }

    private func admit(
        _ message: ByteBuffer, _ call: RPCCallContext, _ verdict: ProviderCaller.Verdict?,
        isStream: Bool, _ completion: @escaping Completion
    ) {
        if let snapshot = controller.isKnownOpen
            ? controller.cache.snapshot : controller.snapshot(for: entry)
        {
            return admit(message, call, verdict, isStream: isStream, under: snapshot, completion)
        }
        controller.cache.confirm { result in
            call.eventLoop.execute {
                switch result {
                case .success(let snapshot):
                    admit(message, call, verdict, isStream: isStream, under: snapshot, completion)
                case .failure(let error):
                    completion(.failure(EtcdError(AccessDenial(unconfirmed: error))))
                }
            }
        }
    }

    private func admit(
        _ message: ByteBuffer, _ call: RPCCallContext, _ verdict: ProviderCaller.Verdict?,
        isStream: Bool, under snapshot: PolicySnapshot,
        _ completion: @escaping Completion
    ) {
        var refined = entry
        entry.refine?(&refined, message, snapshot.policy)
        // The method reports an unknown keyspace.
        let context = RequestContext(call, keyspace: (try? call.metadata.keyspace()) ?? .default)
        let result = controller.admit(
            call.credentials, verdict: verdict, to: refined, under: snapshot, isStream: isStream,
            bytes: message.readableBytes, context
        ).mapError { denial -> EtcdError in
            // The verdict says what is wrong with the token.
            if denial == .invalidToken, case .failure(let error) = verdict { return error }
            return EtcdError(denial)
        }
        guard case .success(let admission) = result else { return completion(result) }
        guard refined.auditing != .none, admission.principal != nil else {
            call.observer = admission
            return completion(result)
        }
        Task {
            let entry = admission.entry
            let prepared = await controller.prepare(
                admission, entry, summary: entry.describe(message), content: Array(buffer: message),
                context)
            call.eventLoop.execute {
                if case .success(let record?) = prepared { admission.recorded(record) }
                if case .failure(let denial) = prepared {
                    call.trace?.note { $0.cause = denial.code }
                }
                call.observer = admission
                completion(prepared.map { _ in admission }.mapError { EtcdError($0) })
            }
        }
    }
}
