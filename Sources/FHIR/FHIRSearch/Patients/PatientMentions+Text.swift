import FHIRValidation
import Primitives

extension PatientMentions {
    private static let (typeName, system) = (Bytes("Patient".utf8), Bytes(NHSNumber.system.utf8))

    /// True only if a Patient names no patient but itself. It reads the text once and builds no tree, and returns false
    /// wherever only the tree can tell.
    ///
    /// Another patient needs a string with `Patient/`, a second string `Patient`, or the system of NHS numbers in an
    /// object that is the value of a member. A Patient's own identifiers are elements of an array.
    ///
    /// - Parameter text: valid JSON whose `resourceType` is `Patient`.
    package static func areOnlyItself(inPatient text: Bytes) -> Bool {
        let (typeName, system) = (typeName, system)
        return text.withUnsafeBufferPointer { text in
            // One bit for each open object, the innermost lowest. It is set for the value of a member.
            var values: UInt64 = 0
            var (position, depth, types) = (0, 0, 0)
            var previous: UInt8 = 0
            while position < text.count {
                let byte: UInt8 = text[position]
                position += 1
                switch byte {
                case UInt8(ascii: "\""):
                    guard let end = endOfString(in: text, from: position) else { return false }
                    if end - position == typeName.count,
                        text[position..<end].elementsEqual(typeName)
                    {
                        types += 1
                    } else if values & 1 == 1, end - position == system.count,
                        text[position..<end].elementsEqual(system)
                    {
                        return false
                    }
                    position = end + 1
                case UInt8(ascii: "{"):
                    guard depth < UInt64.bitWidth else { return false }
                    values = values << 1 | (previous == UInt8(ascii: ":") ? 1 : 0)
                    depth += 1
                case UInt8(ascii: "}"): (values, depth) = (values >> 1, depth - 1)
                case ...0x20: continue
                default: break
                }
                previous = byte
            }
            return types == 1
        }
    }

    /// The offset of the closing quote; nil if the string has `Patient/`, or an escape that could hide a name.
    @inline(__always)
    private static func endOfString(in text: UnsafeBufferPointer<UInt8>, from start: Int) -> Int? {
        var position: Int = start
        while position < text.count {
            switch text[position] {
            case UInt8(ascii: "\""): return position
            case UInt8(ascii: "\\"):
                position += 1
                guard position < text.count, text[position] != UInt8(ascii: "u"),
                    text[position] != UInt8(ascii: "/")
                else { return nil }
            case UInt8(ascii: "/") where position - start >= 7:
                if text[position - 7] == UInt8(ascii: "P"),
                    text[position - 7..<position].elementsEqual(typeName)
                {
                    return nil
                }
            default: break
            }
            position &+= 1
        }
        return nil
    }
}
