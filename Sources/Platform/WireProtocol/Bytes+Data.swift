import struct Foundation.Data
import Primitives

extension Bytes {
    /// Copies what a field of a message holds, in one piece. `Array` would take it for any sequence, and
    /// first make an iterator that copies some of it: for a key or a short value several times the work.
    package init(_ data: Data) {
        self = data.withUnsafeBytes { (bytes: UnsafeRawBufferPointer) in Bytes(bytes) }
    }
}
