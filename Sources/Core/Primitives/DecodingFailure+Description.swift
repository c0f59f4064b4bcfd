extension DecodingFailure: CustomStringConvertible {
    @usableFromInline package var description: String {
        switch self {
        case .truncated(let field, let offset): "truncated inside \(field), at byte \(offset)"
        case .invalid(let field, let offset): "invalid \(field) at byte \(offset)"
        case .unsupportedVersion(let version): "unsupported format version \(version)"
        case .trailingBytes(let count): "\(count) unexpected bytes after the end"
        }
    }
}
