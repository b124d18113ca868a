//! Renders QR codes as PNG images, for enrolling an authenticator app.

use png::{BitDepth, ColorType, Encoder, EncodingError};
use qrcode::{Color, QrCode, types::QrError};

/// Pixels per module.
const SCALE: usize = 4;
/// Width of the white border in modules, as ISO/IEC 18004 requires.
const QUIET_ZONE: usize = 4;

/// An error rendering a QR code.
#[derive(Debug, thiserror::Error)]
pub enum QrCodeError {
    /// The text is too long.
    #[error("the text does not fit into a QR code")]
    Text(#[source] QrError),
    /// PNG encoding failed.
    #[error("failed to encode the QR code as PNG")]
    Png(#[from] EncodingError),
}

/// Packs a row at one bit per pixel; a set bit is white.
fn row(modules: &[bool]) -> Vec<u8> {
    let pixels: Vec<bool> = modules.iter().flat_map(|m| [*m; SCALE]).collect();
    let byte = |eight: &[bool]| {
        (0..8).fold(0, |byte, n| byte << 1 | u8::from(eight.get(n).copied().unwrap_or(false)))
    };
    pixels.chunks(8).map(byte).collect()
}

/// Renders `text` as a black-on-white QR code in PNG format.
pub fn qr_code_png(text: &str) -> Result<Vec<u8>, QrCodeError> {
    let code = QrCode::new(text).map_err(QrCodeError::Text)?;
    let (width, colors) = (code.width(), code.to_colors());
    let side = width + 2 * QUIET_ZONE;
    let mut image = Vec::new();
    let white = row(&vec![true; side]);
    let quiet = || core::iter::repeat_n(white.clone(), QUIET_ZONE * SCALE);
    image.extend(quiet().flatten());
    for line in colors.chunks(width) {
        let mut modules = vec![true; side];
        for (module, color) in modules.iter_mut().skip(QUIET_ZONE).zip(line) {
            *module = *color == Color::Light;
        }
        image.extend(row(&modules).repeat(SCALE));
    }
    image.extend(quiet().flatten());
    let pixels = u32::try_from(side * SCALE).unwrap_or(u32::MAX);
    let mut png = Vec::new();
    let mut encoder = Encoder::new(&mut png, pixels, pixels);
    encoder.set_color(ColorType::Grayscale);
    encoder.set_depth(BitDepth::One);
    let mut writer = encoder.write_header()?;
    writer.write_image_data(&image)?;
    writer.finish()?;
    Ok(png)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(png: &[u8]) -> String {
        let mut decoder = png::Decoder::new(std::io::Cursor::new(png));
        decoder.set_transformations(png::Transformations::EXPAND);
        let mut reader = decoder.read_info().unwrap();
        let mut pixels = vec![0; reader.output_buffer_size().unwrap()];
        let info = reader.next_frame(&mut pixels).unwrap();
        let (width, height) = (info.width as usize, info.height as usize);
        assert_eq!(width, height);
        let mut image = rqrr::PreparedImage::prepare_from_greyscale(width, height, |x, y| {
            pixels[y * width + x]
        });
        image.detect_grids()[0].decode().unwrap().1
    }

    #[test]
    fn round_trips_through_qr_decoder() {
        let text = format!("otpauth://totp/phone@123456789012?secret={}", "A7".repeat(32));
        assert_eq!(decode(&qr_code_png(&text).unwrap()), text);
        assert!(matches!(qr_code_png(&"x".repeat(9_000)), Err(QrCodeError::Text(_))));
    }
}
