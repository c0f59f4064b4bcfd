import struct Foundation.Data
import Primitives
import RecordModel

extension TransferRequest {
    /// The method of `spine.v1.Transfer` that takes it.
    package var path: String {
        guard case .apply(let command) = self else { return MethodPath.Transfer.read }
        if case .copy = command.step { return MethodPath.Transfer.copy }
        return command.step == .fence ? MethodPath.Transfer.fence : MethodPath.Transfer.control
    }
}

extension Spine_V1_TransferMessage {
    package init(_ bytes: Bytes) {
        self.init()
        encoded = Data(bytes)
    }
}
