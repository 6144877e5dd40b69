//! Makes a small copy of each photo in the folder "photos". The argument is the new width.
//!
//!     quorate run resize_photos.rs 160 --dir photos --out results
//!
//! Without that folder, the program paints three photos first. It reads binary PPM files, because Rust's standard
//! library has no JPEG. For other formats, make a Cargo project with the crate `image`, and run its folder.

use std::{env, error::Error, fs, num::NonZeroUsize, ops::Range, path::Path, str};

struct Photo {
    width: usize,
    height: usize,
    rgb: Vec<u8>,
}

impl Photo {
    fn painted(width: usize, height: usize, pixel: impl Fn(usize, usize) -> [u8; 3]) -> Photo {
        let rgb = (0..width * height).flat_map(|at| pixel(at % width, at / width)).collect();
        Photo { width, height, rgb }
    }

    fn load(path: &Path) -> Option<Photo> {
        let data = fs::read(path).ok()?;
        let mut parts = data.strip_prefix(b"P6\n")?.splitn(4, u8::is_ascii_whitespace);
        let mut number = || str::from_utf8(parts.next()?).ok()?.parse::<usize>().ok();
        let (width, height, brightest) = (number()?, number()?, number()?);
        let rgb = parts.next()?.to_vec();
        let is_whole = !rgb.is_empty() && rgb.len() == width.checked_mul(height)?.checked_mul(3)?;
        (is_whole && brightest == 255).then_some(Photo { width, height, rgb })
    }

    fn encoded(&self) -> Vec<u8> {
        [format!("P6\n{} {}\n255\n", self.width, self.height).as_bytes(), &self.rgb].concat()
    }

    /// Each new pixel is the mean of the old pixels that it covers.
    fn resized(&self, width: usize) -> Photo {
        let width = width.min(self.width);
        let height = (self.height * width / self.width).max(1);
        let covered = |at: usize, old: usize, new: usize| at * old / new..(at + 1) * old / new;
        Photo::painted(width, height, |x, y| self.mean(covered(x, self.width, width), covered(y, self.height, height)))
    }

    fn mean(&self, columns: Range<usize>, rows: Range<usize>) -> [u8; 3] {
        [0, 1, 2].map(|colour| {
            let places = rows.clone().flat_map(|y| columns.clone().map(move |x| y * self.width + x));
            let sum: u64 = places.map(|at| u64::from(self.rgb[3 * at + colour])).sum();
            (sum / (columns.len() * rows.len()) as u64) as u8
        })
    }
}

fn sunset(number: usize) -> Photo {
    let in_sun = |x: usize, y: usize| x.abs_diff(160).pow(2) + y.abs_diff(60 * number).pow(2) < 900;
    Photo::painted(320, 240, |x, y| if in_sun(x, y) { [255, 220, 90] } else { [y as u8, 80, 240 - y as u8] })
}

fn main() -> Result<(), Box<dyn Error>> {
    let width = env::args().nth(1).unwrap_or_else(|| "160".into());
    let width: NonZeroUsize = width.parse().or(Err("the width must be a whole number above 0"))?;
    if fs::create_dir("photos").is_ok() {
        for number in 1..=3 {
            fs::write(format!("photos/sunset-{number}.ppm"), sunset(number).encoded())?;
        }
    }
    fs::create_dir_all("small")?;
    for entry in fs::read_dir("photos")? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some(photo) = Photo::load(&entry.path()) {
            let small = photo.resized(width.get());
            fs::write(format!("small/{name}"), small.encoded())?;
            println!("{name}: {}x{} to {}x{}", photo.width, photo.height, small.width, small.height);
        } else {
            eprintln!("{name} is left out: it is no binary PPM file");
        }
    }
    Ok(())
}
