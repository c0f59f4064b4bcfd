import TextFiles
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

    /// The DER of every block with this label, or the file itself if it is DER.
    static func objects(_ label: String, in file: Bytes) throws(KeyError) -> [Bytes] {
        // A SEQUENCE with a length of several bytes, which no text starts with.
        if file.count > 1, file[0] == 0x30, 0x81...0x84 ~= file[1] { return [file] }
        let parts = file.split(separator: UInt8(ascii: "-"))
        var objects: [Bytes] = []
        for index in parts.indices where parts[index].elementsEqual("BEGIN \(label)".utf8) {
            guard index + 2 < parts.count, parts[index + 2].elementsEqual("END \(label)".utf8),
                let der = Base64.standard.decode(
                    leniently: String(decoding: parts[index + 1], as: UTF8.self)), !der.isEmpty
            else { throw KeyError("\(label) \(objects.count + 1) is cut short or not base64") }
            objects.append(der)
        }
        guard !objects.isEmpty else {
            let fault: String = TextFile.fault(in: file).map { ", and \($0)" } ?? ""
            throw KeyError("it has no \(label) in PEM or DER\(fault)")
        }
        return objects
    }

    /// nil unless the bytes are exactly one object.
    static func decode(
        whole der: Bytes,
        _ d2i: (
            UnsafeMutablePointer<OpaquePointer?>?, UnsafeMutablePointer<UnsafePointer<UInt8>?>?, Int
        ) -> OpaquePointer?, free: (OpaquePointer?) -> Void
    ) -> OpaquePointer? {
        der.withUnsafeBufferPointer { buffer in
            var cursor = buffer.baseAddress
            let object = d2i(nil, &cursor, buffer.count)
            ERR_clear_error()
            if cursor == buffer.baseAddress?.advanced(by: buffer.count) { return object }
            free(object)
            return nil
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
