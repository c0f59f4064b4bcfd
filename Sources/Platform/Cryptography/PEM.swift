import COpenSSL
import Primitives

/// Connects libcrypto's PEM readers and writers to memory.
enum PEM {
    /// Accepts a byte order mark, carriage returns and blank lines.
    static func read(_ text: Bytes, _ reader: (OpaquePointer?) -> OpaquePointer?) -> OpaquePointer?
    {
        let lines = text.drop { $0 >= 0x80 }.split { $0 == 0x0A || $0 == 0x0D }
        return Bytes(lines.joined(separator: [0x0A]) + [0x0A]).withUnsafeBytes { bytes in
            let input = BIO_new_mem_buf(bytes.baseAddress, Int32(clamping: bytes.count))
            defer {
                BIO_free(input)
                ERR_clear_error()
            }
            return input == nil ? nil : reader(input)
        }
    }

    static func write(_ writer: (OpaquePointer) -> Int32) throws(CryptoError) -> String {
        let output = BIO_new(BIO_s_mem())
        defer { BIO_free(output) }
        guard let output, writer(output) == 1 else { throw CryptoError("writing PEM") }
        var text = Bytes(repeating: 0, count: BIO_ctrl_pending(output))
        guard BIO_read(output, &text, Int32(text.count)) == text.count else {
            throw CryptoError("writing PEM")
        }
        return String(decoding: text, as: UTF8.self)
    }
}
