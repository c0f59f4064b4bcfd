import FHIRDatabase
import RPC

/// The part of some content that a request asks for (RFC 9110 §14).
enum ByteRange: Equatable {
    case whole
    case part(Range<Int>)
    case unsatisfiable

    /// As the standard allows, a header that is malformed or has several ranges gets the whole content.
    init(_ header: String?, size: Int) {
        self = .whole
        guard let text = header?.lowercased(), text.hasPrefix("bytes=") else { return }
        let bounds = text.dropFirst("bytes=".count).split(
            separator: "-", omittingEmptySubsequences: false)
        guard bounds.count == 2, bounds.joined().utf8.allSatisfy({ (0x30...0x39).contains($0) })
        else { return }
        // Only an overflow fails.
        let numbers: [Int?] = bounds.map { $0.isEmpty ? nil : Int($0) ?? .max }
        switch (numbers[0], numbers[1]) {
        case (let first?, let last) where first <= last ?? .max:
            self = first < size ? .part(first..<min(last ?? .max, size - 1) + 1) : .unsatisfiable
        case (nil, let count?) where size > 0:
            self = count > 0 ? .part(max(0, size - count)..<size) : .unsatisfiable
        default: break
        }
    }

    /// Applies the request's `Range` and `If-Range`, and sets the response's headers and status.
    ///
    /// - Parameter hasStrongDate: the response's `Last-Modified` stands for only this version.
    /// - Returns: nil if it is unsatisfiable.
    static func select(
        _ request: MessageHeaders, size: Int, hasStrongDate: Bool, status: inout Int,
        headers: inout MessageHeaders
    ) -> Range<Int>? {
        headers[.acceptRanges] = "bytes"
        // A version never changes, so its weak ETag is exact. Clients may send only a strong one here (RFC 9110 §13.1.5).
        let isCurrent: Bool =
            request[.ifRange].map {
                [$0, "W/\($0)"].contains(headers[.eTag])
                    || hasStrongDate && $0 == headers[.lastModified]
            } ?? true
        switch ByteRange(isCurrent ? request[.range] : nil, size: size) {
        case .whole: return 0..<size
        case .unsatisfiable: return nil
        case .part(let range):
            status = 206
            headers[.contentRange] = "bytes \(range.lowerBound)-\(range.upperBound - 1)/\(size)"
            return range
        }
    }
}
