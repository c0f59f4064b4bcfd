import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import WireProtocol

/// `spine.v1.Transfer` (docs/formats/transfer.md).
package struct TransferService: StoreService {
    package let store: any Store

    package init(store: any Store) { self.store = store }

    package var methods: [String: RPCMethod] {
        let paths = [
            MethodPath.Transfer.read, MethodPath.Transfer.copy, MethodPath.Transfer.fence,
            MethodPath.Transfer.control,
        ]
        return Dictionary(uniqueKeysWithValues: paths.map { ($0, method($0)) })
    }

    /// For splits and merges. They check no credentials, so only members may reach them.
    package var trustedMethods: [String: RPCMethod] {
        Dictionary(uniqueKeysWithValues: methods.map { (MethodPath.trusted($0), $1) })
    }

    private func method(_ path: String) -> RPCMethod {
        unary(Spine_V1_TransferMessage.self, limits: .command()) {
            message, call throws(EtcdError) in
            let request: TransferRequest
            do throws(DecodingFailure) {
                request = try TransferRequest(decoding: Bytes(message.encoded))
            } catch {
                throw .malformed("the transfer request cannot be decoded: \(error)")
            }
            // Each method has its own permission.
            guard request.path == path else {
                throw .malformed("this request belongs to \(request.path)")
            }
            var context = call.context(try call.writableKeyspace())
            context.readsWhileClosed = true
            switch request {
            case .read(let read): try serve(read, context, call)
            case .hold(let name, let revision, let seconds):
                guard name.hasPrefix(RetentionHold.transferPrefix) else {
                    throw .malformed("a transfer's hold is named \(RetentionHold.transferPrefix)…")
                }
                let name = Bytes(name.utf8)
                submit(
                    .retention(
                        seconds == 0
                            ? .release(name: name)
                            : .hold(name: name, revision: revision, seconds: seconds)),
                    context, call)
            case .apply(var command):
                // Release 0.5.0 cannot apply `discard`, and opens the emptied target instead.
                if command.step == .abandon || command.step == .discard {
                    command.step = store.clusterLevel >= .six ? .discard : .abandon
                }
                submit(.transfer(command), context, call)
            }
        }
    }

    private func serve(_ read: TransferRead, _ context: RequestContext, _ call: ServiceCall)
        throws(EtcdError)
    {
        let context = try store.authorize(reading: [.everything], context)
        store.scan(
            mode: .linearizable, context,
            { reader throws(RecordReadFailure) in try reader.page(read).encoded },
            completion: { result in
                switch result {
                case .success(let page): call.succeed(Spine_V1_TransferMessage(page))
                case .failure(let error): call.fail(error)
                }
            })
    }

    private func submit(_ body: Command.Body, _ context: RequestContext, _ call: ServiceCall) {
        store.submit(body, context) { result in
            var page = TransferPage()
            switch result.map(\.result) {
            case .failure(let error): return call.fail(error)
            case .success(.failure(let refusal)): return call.fail(EtcdError(refusal))
            case .success(.success(.transfer(let state))): page.state = state
            case .success(.success): break
            }
            call.succeed(Spine_V1_TransferMessage(page.encoded))
        }
    }
}
